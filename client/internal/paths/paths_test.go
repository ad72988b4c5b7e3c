package paths

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const silent = "silent"

// network says which node answers at each address. An endpoint that answers relays to every node but "down".
type network struct {
	*Finder
	t *testing.T

	mu       sync.Mutex
	answers  map[string]string
	slow     time.Duration // of the advertised address a1
	probes   int
	dropped  []string
	switches []string
	onDrop   func()
}

func (n *network) Probe(ctx context.Context, path string) (string, error) {
	n.mu.Lock()
	p, node, slow := Parse(path), n.answers[path], n.slow
	if n.probes++; p.Via != "" && n.answers[p.Via] != "" && p.Node != "down" {
		node = p.Node
	}
	n.mu.Unlock()
	if path == "a1" {
		<-time.After(slow)
	}
	switch node {
	case "":
		return "", errors.New("refused")
	case silent:
		<-ctx.Done()
	}
	return node, ctx.Err()
}

func (n *network) Drop(path string) {
	n.change(func() {
		if n.dropped = append(n.dropped, path); n.onDrop != nil {
			n.onDrop()
		}
	})
}

func (*network) Go(f func()) { go f() }

func (n *network) Switched(to Path, why error, detours int) {
	n.change(func() { n.switches = append(n.switches, fmt.Sprint(to.Via, " ", why, " ", detours)) })
}

func (n *network) change(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

// wantVia uses a node, and looks at its path in time for a first write within three seconds.
func (n *network) wantVia(node, via string) {
	n.t.Helper()
	n.Use(node)
	<-time.After(2 * time.Second)
	synctest.Wait()
	if got := n.Current(node); Parse(got).Via != via {
		n.t.Errorf("%s is reached by %q, want via %q", node, got, via)
	}
}

func run(t *testing.T, answers map[string]string, test func(*network)) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{t: t, answers: answers}
		n.Finder = New(t.Context(), n, []string{"e1", "e2"})
		n.SetMembers(map[string]string{"n1": "a1"})
		test(n)
	})
}

func TestChoiceOfPath(t *testing.T) {
	for name, c := range map[string]struct{ a1, e1, e2, via, why string }{
		"direct":               {"n1", "n1", "", "", ""},
		"refused":              {"", "n2", "n3", "e1", "refused"},
		"silent":               {silent, silent, "n2", "e2", "no answer"},
		"another node answers": {"n2", "n2", "", "e1", "node n2 answers there"},
		"its published port":   {"", "n2", "n1", "e2", "refused"},
		"nothing works":        {"", "", silent, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, map[string]string{"a1": c.a1, "e1": c.e1, "e2": c.e2}, func(n *network) {
				n.wantVia("n1", c.via)
				var want []string
				if c.via != "" {
					want = []string{c.via + " " + c.why + " 1"}
				}
				if !slices.Equal(n.switches, want) || slices.Contains(n.dropped, "a1") != (c.via != "") {
					n.t.Errorf("switches %q, dropped %q", n.switches, n.dropped)
				}
			})
		})
	}
}

func TestDirectPathCostsOneProbe(t *testing.T) {
	run(t, map[string]string{"a1": "n1", "e1": "n1"}, func(n *network) {
		for range 3 {
			n.wantVia("n1", "")
			n.Review()
		}
		if n.probes != 1 || n.Unsettled("n1") {
			n.t.Errorf("%d probes, unsettled %v", n.probes, n.Unsettled("n1"))
		}
	})
}

func TestSlowOrRestartedNodeGetsNoDetour(t *testing.T) {
	run(t, map[string]string{"a1": "n1", "e1": "n2"}, func(n *network) {
		n.slow = headStart + moment/2
		n.wantVia("n1", "")
	})
	run(t, map[string]string{"e1": "n2"}, func(n *network) {
		n.onDrop = func() { n.answers["a1"] = "n1" }
		n.wantVia("n1", "")
	})
}

func TestDetourMovesWithItsEndpointAndEnds(t *testing.T) {
	run(t, map[string]string{"e1": "n2", "e2": "n3"}, func(n *network) {
		n.wantVia("n1", "e1")
		n.answers["e1"] = ""
		n.Suspect("n1")
		n.wantVia("n1", "e2")
		n.answers["e1"] = "n2"
		n.Review()
		n.wantVia("n1", "e2")
		n.answers["a1"], n.slow = "n1", headStart+2*moment // far away, and yet better than a detour
		n.Review()
		n.wantVia("n1", "")
		if want := []string{"e1 refused 1", " <nil> 0"}; !slices.Equal(n.switches, want) {
			n.t.Errorf("switches %q, want %q", n.switches, want)
		}
	})
}

func TestAddressOfSeveralNodesIsNoDirectPath(t *testing.T) {
	run(t, map[string]string{"a1": "n1", "e1": "n1"}, func(n *network) {
		n.SetMembers(map[string]string{"n1": "a1", "n2": "a1", "down": "a3"})
		n.wantVia("n1", "e1")
		if got := n.Trouble("a3: refused"); n.Detours() != 2 || !slices.Equal(got, []string{"detour via e1: refused"}) {
			n.t.Errorf("%d detours, trouble %q", n.Detours(), got)
		}
		if n.SetMembers(map[string]string{"n1": "moved"}); n.Detours() != 0 || n.Current("n1") != "moved" {
			n.t.Errorf("%d detours, path %q", n.Detours(), n.Current("n1"))
		}
	})
}
