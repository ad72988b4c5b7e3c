package state_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
)

func refreshingJoin(t *testing.T, eventTime bool) *joinEnv {
	j := newJoinEnv(t, state.TTL{Version: 1, Ms: 60, RefreshOnRead: true, EventTime: eventTime})
	j.refreshes = true
	j.pass(0)
	return j
}

// pass advances the clock, and the watermark with it.
func (j *joinEnv) pass(ms uint64) {
	if j.clockMs += ms; j.d.TTL.EventTime {
		j.d.Expiry.Watermark = j.clockMs
	}
}

// matches says whether a new right record finds a partner.
func (j *joinEnv) matches() bool {
	return len(j.send(state.OpJoinHashed, record(joinfmt.Right, "r"))) > 0
}

func TestJoinRefreshesPartnersOnlyIfTheEntryAndTheStateSaySo(t *testing.T) {
	for _, c := range []struct {
		entry, state bool
		want         int
	}{{true, true, 4}, {false, true, 2}, {true, false, 2}} {
		for _, eventTime := range []bool{false, true} {
			j := refreshingJoin(t, eventTime)
			j.refreshes, j.d.TTL.RefreshOnRead = c.entry, c.state
			j.send(state.OpJoinHashed, record(0, "l"))
			pairs := 0
			for range 4 {
				if j.pass(25); j.matches() {
					pairs++
				}
			}
			if j.pass(60); pairs != c.want || j.matches() {
				t.Errorf("%+v, event time %v: %d pairs, or the record never expires", c, eventTime, pairs)
			}
		}
	}
}

func TestWhatRefreshesARecordOfAJoin(t *testing.T) {
	retraction := record(joinfmt.Right|joinfmt.Retract, "stored")
	for name, c := range map[string]struct {
		records []joinfmt.Record
		lives   bool
	}{
		"the retraction of its partner":     {[]joinfmt.Record{retraction}, true},
		"a retraction that finds nothing":   {[]joinfmt.Record{record(joinfmt.Right|joinfmt.Retract, "absent")}, false},
		"a retraction on its own side":      {[]joinfmt.Record{record(joinfmt.Retract, "absent")}, false},
		"a match before its own retraction": {[]joinfmt.Record{retraction, record(joinfmt.Retract, "l")}, false},
	} {
		// The record may have been stored under either kind of key.
		for _, op := range []state.Op{state.OpJoin, state.OpJoinHashed} {
			j := refreshingJoin(t, false)
			j.refreshes = false
			j.send(op, record(joinfmt.Outer, "l"), record(joinfmt.Right, "stored"))
			j.refreshes = true
			j.pass(40)
			j.send(state.OpJoinHashed, c.records...)
			if j.pass(40); j.matches() != c.lives {
				t.Errorf("after %s, stored by operation %d: want lives = %v", name, op, c.lives)
			}
		}
	}
}

func TestJoinGivesNoTTLToARecordWithoutOne(t *testing.T) {
	j := refreshingJoin(t, false)
	ttl := j.d.TTL
	j.d.TTL = state.TTL{}
	j.send(state.OpJoinHashed, record(0, "l"))
	j.d.TTL = ttl
	for range 2 {
		if j.pass(1000); !j.matches() {
			t.Fatal("the record has expired")
		}
	}
}

func TestJoinRefreshesToTheLatestEventTime(t *testing.T) {
	// The stored record has the time 1020, and the watermark is at 1010 or 1030.
	for _, c := range []struct{ watermark, arrives, want uint64 }{
		{1010, 1015, 1020}, {1010, 1050, 1050}, {1030, 1, 1030},
	} {
		for wait, lives := range map[uint64]bool{59: true, 60: false} {
			j := refreshingJoin(t, true)
			j.send(state.OpJoinHashed, joinfmt.Record{Timestamp: 1020, Value: []byte("l")})
			j.pass(c.watermark - j.clockMs)
			j.send(state.OpJoinHashed, joinfmt.Record{Flags: joinfmt.Right, Timestamp: c.arrives, Value: []byte("r")})
			if j.pass(c.want + wait - j.clockMs); j.matches() != lives {
				t.Errorf("%+v, %d ms later: want lives = %v", c, wait, lives)
			}
		}
	}
}

func TestJoinWritesARefreshedRecordOncePerMutation(t *testing.T) {
	var written [2]int
	for i, refreshes := range []bool{false, true} {
		j := refreshingJoin(t, true)
		j.refreshes = refreshes
		j.send(state.OpJoinHashed, joinfmt.Record{Value: make([]byte, 1000)})
		records := numbered(50, joinfmt.Right, ascending)
		for i := range records {
			records[i].Timestamp = j.clockMs + uint64(i)
		}
		j.send(state.OpJoinHashed, records...)
		written[i] = j.written
	}
	if more := written[1] - written[0]; more < 1000 || more >= 2000 {
		t.Errorf("refreshing 1,000 bytes has written %d", more)
	}
}

func TestRefreshingDoesNotDependOnBatches(t *testing.T) {
	for seed := range 64 {
		rnd := rand.New(rand.NewPCG(uint64(seed), 1))
		single, batched := refreshingJoin(t, seed%2 == 0), refreshingJoin(t, seed%2 == 0)
		outer := joinfmt.Outer * joinfmt.Flags(seed/2%2)
		for step := range 40 {
			records := make([]joinfmt.Record, 1+rnd.IntN(6))
			var want []byte
			for i := range records {
				flags := joinfmt.Flags(rnd.IntN(2)) | joinfmt.Retract*joinfmt.Flags(rnd.IntN(2)) | outer
				records[i] = record(flags, rnd.IntN(3))
				records[i].Timestamp = single.clockMs + 20 - uint64(rnd.IntN(100))
				want = append(want, single.send(state.OpJoinHashed, records[i])...)
			}
			if got := batched.send(state.OpJoinHashed, records...); !bytes.Equal(got, want) {
				t.Fatalf("seed %d, step %d: %v gives\n%x, want\n%x", seed, step, records, got, want)
			}
			ms := uint64(rnd.IntN(45))
			single.pass(ms)
			batched.pass(ms)
		}
	}
}
