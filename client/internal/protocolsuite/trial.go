package main

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/scripted"
	"github.com/keelstate/keelstate/keygroup"
)

const (
	longTimeout = 30 * time.Second
	// shortTimeout is for scenarios that wait for a call to time out.
	shortTimeout = 3 * time.Second
	// moment is how long a client is watched for something that it must not do.
	moment = 300 * time.Millisecond
	// middle is where the shard is split.
	middle = scripted.KeyGroups / 2
)

// low and high are keys of the first and the last key group.
var low, high = keyOfGroup(0), keyOfGroup(scripted.KeyGroups - 1)

func keyOfGroup(want keygroup.Group) string {
	for i := 0; ; i++ {
		key := fmt.Sprint("k", i)
		if g, _ := keygroup.GroupOfKey(keygroup.String, []byte(key), scripted.KeyGroups); g == want {
			return key
		}
	}
}

type deed = scripted.Deed

var (
	answerLost  = deed{Apply: true, Cut: true}
	requestLost = deed{Cut: true}
)

// trial is one run of a scenario. A failed check ends it by a panic, so only its own goroutine may check.
type trial struct {
	*network
	driver     *driver
	inBatches  bool
	transcript []string
	logFrom    int
}

type failure struct{ error }

func try(s scenario, d *driver) (err error) {
	t := &trial{driver: d, logFrom: len(d.logged())}
	if t.network, err = newNetwork(); err != nil {
		return err
	}
	defer t.close()
	defer func() {
		switch p := recover().(type) {
		case nil:
		case failure:
			err = fmt.Errorf("%w\n%s", p.error, t.story())
		default:
			panic(p)
		}
	}()
	s.run(t)
	t.ok("close")
	t.With(func() { t.check(len(t.Violations) == 0, "a request broke a rule that holds in all scenarios:") })
	return nil
}

// warmUp lets a runtime load the client's code before any timeout counts. It judges no answer.
func warmUp(d *driver) error {
	return try(scenario{run: func(t *trial) {
		t.ask("open", t.addresses[0], longTimeout.Milliseconds())
		t.ask("declare string")
	}}, d)
}

// story tells the end of what has happened.
func (t *trial) story() string {
	lines := slices.Clone(t.transcript[max(len(t.transcript)-8, 0):])
	t.With(func() {
		for i := max(len(t.Writes)-8, 0); i < len(t.Writes); i++ {
			lines = append(lines, fmt.Sprintf("%s got %.300s", scripted.NodeID(t.Reached[i]), t.Writes[i]))
		}
		broken := slices.Compact(slices.Sorted(slices.Values(t.Violations)))
		lines = append(broken[:min(len(broken), 5)], lines...)
	})
	return strings.TrimSpace(strings.Join(append(lines, t.logged()), "\n"))
}

func (t *trial) logged() string { return t.driver.logged()[t.logFrom:] }

func (t *trial) check(holds bool, format string, args ...any) {
	if !holds {
		panic(failure{fmt.Errorf(format, args...)})
	}
}

func (t *trial) await(what string, holds func() bool) {
	for begun := time.Now(); !holds(); <-time.After(5 * time.Millisecond) {
		t.check(time.Since(begun) < patience, "waited in vain for %s", what)
	}
}

func (t *trial) send(words ...any) {
	command := strings.TrimSpace(fmt.Sprintln(words...))
	t.transcript = append(t.transcript, fmt.Sprintf("> %.200s", command))
	t.driver.send(command)
}

func (t *trial) receive() string {
	answer, err := t.driver.receive()
	t.check(err == nil, "%v", err)
	t.transcript = append(t.transcript, fmt.Sprintf("< %.600s", answer))
	return answer
}

func (t *trial) ask(words ...any) string {
	t.send(words...)
	return t.receive()
}

// want checks that an answer starts like one of some patterns, in which * is any word.
func (t *trial) want(answer string, patterns ...string) {
	got := strings.Fields(answer)
	t.check(slices.ContainsFunc(patterns, func(pattern string) bool {
		words := strings.Fields(pattern)
		return len(got) >= len(words) &&
			slices.EqualFunc(words, got[:len(words)], func(w, g string) bool { return w == "*" || w == g })
	}), "the answer is %.300q, want %s", answer, strings.Join(patterns, " or "))
}

// ok runs a command that must succeed, and returns the rest of its answer.
func (t *trial) ok(words ...any) []string {
	answer := t.ask(words...)
	t.want(answer, "ok")
	return strings.Fields(answer)[1:]
}

// open gives the client the first node as its only endpoint.
func (t *trial) open() {
	t.ok("open", t.addresses[0], longTimeout.Milliseconds())
	t.ok("declare string")
}

// openImpatient is open with a short timeout. It warms the client up, which may take longer, with the value "-".
func (t *trial) openImpatient() {
	t.ok("open", t.addresses[0], shortTimeout.Milliseconds())
	t.await("a declaration", func() bool { return t.ask("declare string") == "ok" })
	t.await("a write", func() bool { return t.add(low, "-") == "ok" })
}

// add appends a value in the way that the trial checks, and returns the answer.
func (t *trial) add(key, value string) string {
	if !t.inBatches {
		return t.ask("add", key, value)
	}
	if answer := t.ask("start", key, value); answer != "ok" {
		return answer
	}
	return t.ask("wait")
}

func (t *trial) wantApplied(values ...string) {
	got, _ := t.Seen()
	got = slices.DeleteFunc(got, func(v string) bool { return v == "-" })
	t.check(slices.Equal(got, values), "applied %.20q, want %.20q", got, values)
}

func (t *trial) wantList(key string, values ...string) {
	got := t.ok("get", key)
	t.check(slices.Equal(got, values), "the list of %s is %.20q, want %.20q", key, got, values)
}

// next scripts the next writes. Those after them are served normally.
func (t *trial) next(deeds ...deed) {
	var n atomic.Int32
	t.SetScript(func(int, *pb.WriteRequest) deed {
		if i := int(n.Add(1)) - 1; i < len(deeds) {
			return deeds[i]
		}
		return scripted.Normal
	})
}

// always scripts all writes alike.
func (t *trial) always(d deed) { t.SetScript(func(int, *pb.WriteRequest) deed { return d }) }

func carries(q *pb.WriteRequest, value string) bool {
	return slices.ContainsFunc(q.GetMutations(), func(m *pb.Mutation) bool { return scripted.ValueOf(m) == value })
}

// attempt is a request and the node that it reached.
type attempt struct {
	*pb.WriteRequest
	node int
}

// attempts returns the requests so far that carry a value.
func (t *trial) attempts(value string) (found []attempt) {
	t.With(func() {
		for i, q := range t.Writes {
			if carries(q, value) {
				found = append(found, attempt{q, t.Reached[i]})
			}
		}
	})
	return found
}

// arrival waits for the first request with a value.
func (t *trial) arrival(value string) attempt {
	t.await("a request with "+value, func() bool { return len(t.attempts(value)) > 0 })
	return t.attempts(value)[0]
}

func (t *trial) endSessionsLocked() {
	for _, s := range t.Sessions {
		s.Ended = true
	}
}
