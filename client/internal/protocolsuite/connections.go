package main

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/scripted"
	"github.com/keelstate/keelstate/internal/base"
)

func connectionScenarios() []scenario {
	return slices.Concat([]scenario{
		{"D1 D3", "a detour is logged once, and ends when the direct path works", "detours", detourEnds},
		{"O2", "a client that waits says so", "logs", waitingIsLogged},
		{"O1", "the error names every endpoint", "", errorNamesEveryEndpoint},
		{"O3", "calls, retries, errors, throttling and detours are counted", "metrics", metricsCount},
		{"O3", "a batch that times out is counted", "metrics", timeoutCounts},
		{"Q5", "an attempt outlasts a node's search for the leader", "", func(t *trial) {
			t.open()
			t.SetScript(func(_ int, q *pb.WriteRequest) deed {
				late, release := answerLate()
				if !q.GetRoute() {
					return scripted.Normal
				}
				time.AfterFunc(3*time.Second, release)
				return late
			})
			t.ok("add", low, "a")
		}},
		{"Q5", "a silent first endpoint is passed over", "", func(t *trial) {
			t.ok("open", t.silent()+","+t.addresses[1], longTimeout.Milliseconds())
			t.ok("declare string")
			t.ok("add", low, "a")
			t.wantApplied("a")
		}},
		{"D1", "the advertised addresses are silent", "detours", func(t *trial) {
			t.advertise(func(int) string { return t.silent() })
			t.worksThrough(t.addresses[0])
		}},
		{"D1", "the endpoint is a load balancer", "detours", func(t *trial) {
			t.hide()
			t.worksThrough(t.balancer())
		}},
		{"D1", "every second backend of a load balancer is down", "detours", func(t *trial) {
			t.hide()
			l := t.port()
			t.serve(0, halfDown{l})
			t.worksThrough(l.Addr().String())
		}},
		{"D2", "all nodes advertise the load balancer", "detours", func(t *trial) {
			balancer := t.balancer()
			t.advertise(func(int) string { return balancer })
			t.worksThrough(balancer)
		}},
		{"D2", "each advertised address leads to another node", "detours", func(t *trial) {
			t.advertise(func(node int) string { return t.addresses[(node+1)%nodeCount] })
			t.worksThrough(t.addresses[0])
		}},
		{"D2", "the advertised addresses lead to another cluster", "detours", func(t *trial) {
			other, err := newNetwork()
			t.check(err == nil, "%v", err)
			defer other.close()
			other.With(func() { other.ID = "other" })
			t.advertise(func(node int) string { return other.addresses[node] })
			t.worksThrough(t.addresses[0])
		}},
		{"D1", "published ports need no further hop", "detours", func(t *trial) {
			t.hide()
			t.worksThrough(strings.Join(t.addresses, ","))
			t.awaitNoRelaying()
		}},
	}, bothWays("Q5", "a node that keeps a write is given up", func(t *trial) {
		t.open()
		t.SetScript(func(node int, _ *pb.WriteRequest) deed {
			if node != 0 {
				return scripted.Normal
			}
			t.Change(true, func() { t.Leader = 1 })
			return deed{}
		})
		t.want(t.add(low, "a"), "ok")
		t.wantApplied("a")
	}))
}

func (t *trial) port() net.Listener {
	l, err := t.listen()
	t.check(err == nil, "%v", err)
	return l
}

// silent returns an address at which connections are made, and never served.
func (t *trial) silent() string { return t.port().Addr().String() }

func (t *trial) balancer() string {
	l := t.port()
	t.balance(l)
	return l.Addr().String()
}

func (t *trial) door(node int) *door {
	d := &door{Listener: t.port()}
	t.serve(node, d)
	return d
}

func (t *trial) advertise(address func(node int) string) {
	for i, n := range t.Nodes {
		t.With(func() { n.Advertised = address(i) })
	}
}

// hide makes the nodes advertise closed doors.
func (t *trial) hide() (doors []*door) {
	t.advertise(func(node int) string {
		doors = append(doors, t.door(node))
		return doors[node].Addr().String()
	})
	return doors
}

// worksThrough pipelines writes across a split and a change of the leaders, and reads them back.
func (t *trial) worksThrough(endpoints string) {
	t.With(func() { t.Leader = 1 })
	t.ok("open", endpoints, longTimeout.Milliseconds())
	t.ok("declare string")
	var values []string
	for _, change := range []func(){func() {}, t.splitLocked, func() { t.Leader = 2 }} {
		for range 3 {
			values = append(values, fmt.Sprint(len(values)))
			t.ok("start", low, len(values)-1, high, len(values)-1)
		}
		t.Change(false, change)
		t.waitFor(3)
	}
	t.wantList(low, values...)
	t.wantList(high, values...)
}

// awaitNoRelaying writes to both shards until no node passes that on.
func (t *trial) awaitNoRelaying() {
	value := strings.Repeat("x", 4<<10)
	t.await("writes that are not relayed", func() bool {
		before := t.relayed.Load()
		t.ok("start", low, value, high, value)
		t.ok("wait")
		<-time.After(100 * time.Millisecond)
		return t.relayed.Load()-before < int64(len(value))
	})
}

func detourEnds(t *trial) {
	doors := t.hide()
	t.worksThrough(t.addresses[0])
	if t.driver.has("logs") {
		lines := func() (n int) {
			for line := range strings.Lines(t.logged()) {
				if strings.Contains(line, "detour") && strings.Contains(line, t.addresses[0]) {
					n++
				}
			}
			return n
		}
		t.await("a line with the word detour and the endpoint", func() bool { return lines() > 0 })
		t.check(lines() == 1, "%d lines report the detour", lines())
	}
	for _, d := range doors {
		d.opened.Store(true)
	}
	t.awaitNoRelaying()
}

func waitingIsLogged(t *trial) {
	d := t.door(0)
	t.ok("open", d.Addr(), longTimeout.Milliseconds())
	t.send("declare string")
	t.await(`"waiting for the cluster" and the address in the log`, func() bool {
		_, rest, _ := strings.Cut(strings.ToLower(t.logged()), "waiting for the cluster")
		return strings.Contains(rest, d.Addr().String())
	})
	d.opened.Store(true)
	t.want(t.receive(), "ok")
}

func errorNamesEveryEndpoint(t *trial) {
	endpoints := []string{t.silent(), t.door(0).Addr().String(), t.silent()}
	t.ok("open", strings.Join(endpoints, ","), shortTimeout.Milliseconds())
	answer := t.ask("declare string")
	t.want(answer, "error deadline", "error unavailable")
	for _, endpoint := range endpoints {
		t.check(strings.Contains(answer, endpoint), "the error does not name %s", endpoint)
	}
}

func metricsCount(t *trial) {
	t.hide()
	t.open()
	t.inBatches = true
	t.want(t.add(low, "a"), "ok")
	t.next(deed{Refuse: throttled(base.FieldQuota, moment)}, deed{Refuse: base.ErrNoQuorum})
	t.want(t.add(low, "b"), "ok")
	t.next(deed{Refuse: throttled("", moment)}, deed{Refuse: base.ErrPrecondition})
	t.want(t.ask("add", low, "c"), "error precondition_failed")
	t.next(deed{Refuse: &base.Sentinel{Reason: "of_a_later_release", Outcome: base.OutcomeNotApplied, Retryable: true}})
	t.want(t.add(low, "d"), "ok")
	t.wantList(low, "a", "b", "d")
	for _, want := range []string{"calls,operation=write:4 ", "calls,operation=read:1 ", "calls,operation=control:",
		"call.duration,operation=write:4 ", "call.duration,operation=read:1 ",
		"errors,operation=write,reason=precondition_failed:1 ", "retries,operation=write,reason=overloaded:2 ",
		"retries,operation=write,reason=no_quorum:1 ", "retries,operation=write,reason=other:1 ",
		"throttled,cause=quota:0.", "throttled,cause=load:0.", "detours:3 "} {
		t.await("the metric "+want, func() bool {
			return strings.Contains(strings.Join(t.ok("metrics"), " ")+" ", "keelstate.client."+want)
		})
	}
}

func timeoutCounts(t *trial) {
	t.openImpatient()
	t.SetScript(func(int, *pb.WriteRequest) deed { return deed{} })
	t.ok("start", low, "a")
	t.want(t.ask("wait"), "error deadline")
	t.await("the error in the metrics", func() bool {
		return strings.Contains(strings.Join(t.ok("metrics"), " "), ".errors,operation=write,reason=deadline:")
	})
}
