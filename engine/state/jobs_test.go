package state_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/keygroup"
)

func dump(e *env, r engine.Reader, id engine.FamilyID) []byte {
	var out bytes.Buffer
	it := r.Scan(id, nil, nil, engine.ScanOptions{})
	defer it.Close()
	for it.Next() {
		fmt.Fprintf(&out, "%x %x\n", it.Key(), it.Value())
	}
	if it.Err() != nil {
		e.Fatalf("%v", it.Err())
	}
	return out.Bytes()
}

func TestGoldenTimersAndFeedLog(t *testing.T) {
	timers, changes := decl(1, state.KindEventTimers, keygroup.Int64, ""), decl(2, state.KindFeed, keygroup.Bytes, "7")
	e := newEnv(t, 256, timers, changes)
	for _, at := range []target{e.at(timers, "a\x00"), e.at(timers, "a\x00", "w")} {
		m := at.mutation(state.OpTimerSet)
		m.Value = state.TimerValue(1<<41, 0)
		e.do(timers, m)
	}
	golden(t, "timers.txt", dump(e, e.store, timers.ID))

	tx, log := e.txn(), e.l.FeedLog(changes.ID, 200)
	for _, sequence := range []uint64{5, 9, 300} {
		log.Put(tx, &state.FeedRow{Sequence: sequence, Row: feed.Row{Total: 50 * sequence, ClockMs: 1 << 41, Changes: (&feed.Change{Op: feed.Clear}).Append(nil)}})
	}
	for _, sequence := range []uint64{9, 5, 299} { // only the first is a row that is left
		m := &state.Mutation{State: changes.ID, Op: state.OpFeedTrim, Group: 200, Value: binary.BigEndian.AppendUint64(nil, sequence)}
		if err := e.l.Apply(tx, changes, m, state.Stamp{}); err != nil {
			t.Fatal(err)
		}
	}
	golden(t, "feed-log.txt", dump(e, tx, changes.ID))
}

func FuzzTimerRow(f *testing.F) {
	f.Add([]byte("\x00\x01\x01\x00\x00\x00\x00\x00\x00\x00\x05a\x00\x01\x01"), engine.AppendHeader(nil, engine.Header{Sequence: 1}))
	timers := decl(1, state.KindEventTimers, keygroup.Int64, "")
	e := newEnv(f, 1, timers)
	f.Fuzz(func(t *testing.T, key, value []byte) {
		tx, one := e.txn(), keygroup.Range{Hi: 1}
		tx.Put(timers.ID, append([]byte{0}, key...), value)
		items, _, scanErr := e.l.Scan(tx, timers, &state.ScanQuery{State: timers.ID, Range: one})
		_, dueErr := e.l.Read(tx, timers, &state.Query{State: timers.ID, Kind: state.QueryDueTimers,
			Groups: &state.GroupQuery{Groups: one, WatermarkMs: new(uint64(9)), At: state.Instant{Range: one}}})
		if (scanErr == nil) != (dueErr == nil) || (scanErr == nil) != (len(items) == 1) {
			t.Errorf("the scan has %v, %v, and the query %v", items, scanErr, dueErr)
		}
	})
}

// One replica removes expired values at once, and the other never does.
func TestChangesAndTrimsDoNotDependOnCompaction(t *testing.T) {
	for _, d := range []*state.Declaration{decl(1, state.KindList, keygroup.Int64, ""), decl(1, state.KindMap, keygroup.Int64, ""), decl(1, state.KindReducing, keygroup.Int64, "sum")} {
		d.TTL = state.TTL{Version: 1, Ms: 12, EventTime: true}
		rnd, e := rand.New(rand.NewPCG(uint64(d.Kind), 0)), newEnv(t, 1, d)
		replicas := []*engine.Txn{e.txn(), e.txn()}
		for step := uint64(1); step < 1500; step++ {
			d.Expiry.Watermark = 100 + step
			m := randomChange(e, d, rnd)
			m.Timestamp = 90 + step + rnd.Uint64N(20)
			var seen [2][]byte
			for i, tx := range replicas {
				err := e.l.ApplyWatched(tx, d, m, state.Stamp{Sequence: step}, func(c feed.Change) error {
					seen[i] = c.Append(seen[i])
					return nil
				})
				if err != nil {
					t.Fatal(err)
				}
				seen[i] = append(seen[i], dump(e, d.Live(tx, 0), d.ID)...)
			}
			if !bytes.Equal(seen[0], seen[1]) {
				t.Fatalf("%s, step %d, %+v:\n%q\n%q", d.Kind, step, m, seen[0], seen[1])
			}
			for it := replicas[0].Scan(d.ID, nil, nil, engine.ScanOptions{}); it.Next(); {
				if engine.Expired(it.Value(), d.Horizon(0)) {
					replicas[0].Delete(d.ID, it.Key())
				}
			}
		}
	}
}

func randomChange(e *env, d *state.Declaration, rnd *rand.Rand) *state.Mutation {
	names := rnd.Perm(3)
	at, number, userKey := e.at(d, "k", fmt.Sprint(names[0])), enc(e, keygroup.Int64, rnd.Int64N(9)), []byte{byte(rnd.IntN(9))}
	switch draw := rnd.IntN(10); {
	case draw == 0:
		return at.mutation(state.OpClear)
	case d.Kind == state.KindMap && draw < 3:
		return at.elements(state.OpMapRemoveRange, state.KeyRange{Lower: userKey, Upper: []byte{userKey[0] + 3}}.Elements()...)
	case d.Kind == state.KindMap:
		return at.entries(state.OpMapPut, state.Entry{UserKey: userKey, Value: number})
	case draw < 3:
		return at.merge(named(fmt.Sprint(names[1])), named(fmt.Sprint(names[2])))
	case d.Kind == state.KindReducing:
		return at.elements(state.OpAdd, number)
	case draw < 5:
		m := at.mutation(state.OpListDropFirst + state.Op(draw%2))
		m.Value = state.CountValue(rnd.Uint32N(4))
		return m
	}
	return at.elements(state.OpListAdd, number, number)
}
