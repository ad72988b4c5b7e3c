package raftfsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

// onBothEngines runs a test on a shard without TTL whose clock stands at 1000.
func onBothEngines(t *testing.T, test func(*testing.T, *replica)) {
	for _, name := range []string{"mem", "rocks"} {
		t.Run(name, func(t *testing.T) {
			r := emptyReplica(t, newDriver(t, name), raftfsm.Options{})
			r.found()
			test(t, r)
		})
	}
}

func (r *replica) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// setTTL gives every state the TTL.
func (r *replica) setTTL(c state.TTL) {
	r.t.Helper()
	c.Version = r.m.Header().Declaration(valueID).TTL.Version + 1
	ds := testDeclarations()
	for i := range ds {
		ds[i].TTL = c
	}
	r.ok(r.command(raftfsm.AppendDeclare(nil, ds)))
}

// at applies mutations, or none, at a time of the shard clock.
func (r *replica) at(clockMs uint64, ms ...state.Mutation) {
	r.t.Helper()
	r.stamp = clockMs
	r.ok(r.command(r.encode(request(ms...))))
}

// everyState writes one entry to each state; n = 0 gives empty byte strings.
func everyState(key string, n int) []state.Mutation {
	text := bytes.Repeat([]byte("x"), n)
	ms := []state.Mutation{put(key, string(text)), listAdd(key, string(text)), mapPut(key, string(text), string(text))}
	for _, d := range testDeclarations()[3:] {
		if d.ValueType == keygroup.Int64 {
			ms = append(ms, add(d.ID, key, i64(int64(n))))
		} else {
			ms = append(ms, add(d.ID, key, text))
		}
	}
	return ms
}

func (r *replica) wantFound(key string, want bool) {
	r.t.Helper()
	for _, d := range testDeclarations() {
		if got := r.read(d.ID, key).Found; got != want {
			r.t.Errorf("at %d, key %q of state %s: found is %t", r.stamp, key, d.Name, got)
		}
	}
}

func storedKeys(t testing.TB, store engine.Reader, id engine.FamilyID) (keys [][]byte) {
	t.Helper()
	it := store.Scan(id, nil, nil, engine.ScanOptions{})
	defer it.Close()
	for it.Next() {
		keys = append(keys, bytes.Clone(it.Key()))
	}
	if err := it.Err(); err != nil {
		t.Fatal(err)
	}
	return keys
}

func wantStored(t testing.TB, store engine.Reader, want int) {
	t.Helper()
	for _, d := range testDeclarations() {
		if got := len(storedKeys(t, store, d.ID)); got != want {
			t.Errorf("state %s stores %d entries, want %d", d.Name, got, want)
		}
	}
}

func (r *replica) publish() error {
	_, err := r.m.PublishHorizons()
	return err
}

func (r *replica) reclaim() {
	r.t.Helper()
	for _, d := range testDeclarations() {
		r.must(r.m.Reclaim(r.t.Context(), d.ID, r.publish))
	}
}

func (r *replica) expiry(action raftfsm.ExpiryAction) {
	r.t.Helper()
	for _, d := range testDeclarations() {
		r.ok(r.command(raftfsm.AppendExpiry(nil, r.stamp, raftfsm.Expiry{Action: action, State: d.ID, Keys: storedKeys(r.t, r.store, d.ID)})))
	}
}

// B28, B38: the deadline comes from the log alone, also for empty and null values.
func TestEveryKindExpiresByTheShardClock(t *testing.T) {
	onBothEngines(t, func(t *testing.T, r *replica) {
		r.at(1000, everyState("before", 1)...)
		r.setTTL(state.TTL{Ms: 100})
		null := mapPut("null", "", "")
		null.Entries[0].Null = true
		r.at(1000, append(everyState("", 0), null)...)
		for _, clock := range []uint64{1099, 1100} {
			r.at(clock)
			r.restart(false)
			r.wantFound("", clock == 1099)
			r.wantFound("before", true)
			if got := r.read(mapID, "null"); got.Found != (clock == 1099) || got.Found && !got.Entries[0].Null {
				t.Errorf("the null entry at %d: %+v", clock, got)
			}
		}
		q := request(put("", "again"))
		q.Preconditions = []state.Precondition{{State: listID, Kind: state.PrePresent, Group: groupOf(""), Key: []byte{}}}
		if res := r.write(q); !errors.Is(res.Failure(), base.ErrPrecondition) {
			t.Errorf("an expired list counts as present: %v", res.Failure())
		}
		r.at(1100, slices.Concat(everyState("", 3), everyState("fresh", 3), everyState("before", 3))...)
		for _, d := range testDeclarations() {
			if got, want := r.read(d.ID, ""), r.read(d.ID, "fresh"); !bytes.Equal(got.Value, want.Value) {
				t.Errorf("state %s folded an expired value in: %x, want %x", d.Name, got.Value, want.Value)
			}
		}
		if got := r.sum("before"); got != 4 {
			t.Errorf("the sum from before the TTL is %d", got)
		}
	})
}

// B46
func TestElementsExpireOneByOne(t *testing.T) {
	onBothEngines(t, func(t *testing.T, r *replica) {
		r.setTTL(state.TTL{Ms: 100})
		for i := range 10 {
			r.at(1000+10*uint64(i), listAdd("k", fmt.Sprint(i)), mapPut("k", fmt.Sprint(i), ""), add(sumID, "k", i64(1)))
			r.must(r.store.Flush())
		}
		r.at(1160)
		for range 2 {
			v := r.view()
			page, err := v.Read(&state.Query{State: listID, Kind: state.QueryPage, Group: groupOf("k"), Key: []byte("k"), Limit: 2})
			v.Close()
			if got := fmt.Sprintf("%s %d %d", page.Elements, len(r.read(mapID, "k").Entries), r.sum("k")); got != "[7 8] 3 10" || page.Next == nil || err != nil {
				t.Errorf("page, map size and sum are %s, %v", got, err)
			}
			r.reclaim()
		}
		if got := len(storedKeys(t, r.store, listID)); got != 3 {
			t.Errorf("%d elements are stored", got)
		}
	})
}

// B43
func TestExpiredValuesLeaveTheStoreHoweverItWasOpened(t *testing.T) {
	onBothEngines(t, func(t *testing.T, r *replica) {
		r.setTTL(state.TTL{Ms: 100})
		for _, open := range []func(){
			func() {},
			func() { r.restart(true) },
			func() {
				r = assembled(t, r.driver, []*replica{r}, raftfsm.Seed{Group: 8, Birth: 1, Range: keygroup.FullRange(groups), Epoch: 1, Incarnation: 1, Index: 1, Term: 1})
			},
		} {
			now := r.stamp + 1000
			r.at(now, everyState("old", 1)...)
			r.at(now+1, everyState("young", 1)...)
			r.must(r.store.Compact()) // the last level must be filtered too
			open()
			r.at(now + 100)
			before := contentOf(r.dump())
			saved, _ := copyOf(t, r.driver, r)
			r.must(raftfsm.PurgeExpired(t.Context(), saved))
			wantStored(t, saved, 1)
			closeAll(t, saved)
			r.reclaim()
			wantStored(t, r.store, 1)
			if after := contentOf(r.dump()); after != before {
				t.Errorf("compaction changed the hashes:\n%s\n%s", before, after)
			}
		}
	})
}

// RF13: replay starts at the flushed entry, where the value is still alive.
func TestCompactionKeepsWhatReplayNeeds(t *testing.T) {
	onBothEngines(t, func(t *testing.T, r *replica) {
		r.setTTL(state.TTL{Ms: 100})
		r.at(1000, add(sumID, "k", i64(5)))
		r.must(r.store.Flush())
		r.at(1090, add(sumID, "k", i64(1)))
		r.at(1150)
		r.must(r.publish())
		r.must(r.store.(engine.Expirer).DropExpired(t.Context(), sumID))
		r.restart(false)
		if got := r.sum("k"); got != 6 {
			t.Errorf("the sum after replay is %d", got)
		}
	})
}

// RF13: a compaction filter ignores snapshots.
func TestCompactionKeepsWhatAnOpenViewShows(t *testing.T) {
	onBothEngines(t, func(t *testing.T, r *replica) {
		r.setTTL(state.TTL{Ms: 100})
		r.at(1000, everyState("k", 1)...)
		v := r.view()
		defer v.Close()
		r.at(2000)
		r.reclaim()
		wantStored(t, v.Engine(), 1)
		v.Close()
		r.reclaim()
		wantStored(t, r.store, 0)
	})
}

func TestRefreshSkipsExpiredValuesAndKeepsVersions(t *testing.T) {
	onBothEngines(t, func(t *testing.T, r *replica) {
		r.setTTL(state.TTL{Ms: 100, RefreshOnRead: true})
		r.at(1000, everyState("old", 1)...)
		r.at(1001, everyState("young", 1)...)
		version := r.read(valueID, "young").Version
		r.at(1100)
		r.expiry(raftfsm.ExpiryRefresh)
		r.at(1199)
		r.wantFound("old", false)
		r.expiry(raftfsm.ExpiryRemove)
		wantStored(t, r.store, 1)
		r.wantFound("young", true)
		if got := r.read(valueID, "young").Version; got != version {
			t.Errorf("the version went from %d to %d", version, got)
		}
		r.at(1200)
		r.wantFound("young", false)
	})
}

func TestReturnedExpiredValuesVanishThroughTheLog(t *testing.T) {
	onBothEngines(t, func(t *testing.T, r *replica) {
		r.setTTL(state.TTL{Ms: 100, ReturnExpired: true})
		r.at(1000, append(everyState("k", 1), add(sumID, "s", i64(5)))...)
		r.at(2000, add(sumID, "s", i64(1)))
		r.reclaim()
		r.wantFound("k", true)
		if got := r.sum("s"); got != 1 {
			t.Errorf("an expired sum was added to: %d", got)
		}
		r.at(3000)
		r.expiry(raftfsm.ExpirySettle)
		r.wantFound("k", false)
		r.reclaim()
		wantStored(t, r.store, 0)
	})
}

// Two shards log a longer TTL at different times and are then merged.
func TestAssembledShardNeitherRevivesNorLosesValues(t *testing.T) {
	for _, name := range []string{"mem", "rocks"} {
		d := newDriver(t, name)
		var sources []*replica
		var keys []string
		for i, rng := range []keygroup.Range{{Lo: 0, Hi: 4}, {Lo: 4, Hi: 8}} {
			r, key := piece(t, d, base.GroupID(i+1), rng), "k"
			for !rng.Contains(groupOf(key)) {
				key += "k"
			}
			r.setTTL(state.TTL{Ms: 100})
			r.at(5000, everyState(key, 1)...)
			r.at(5099 + uint64(i))
			r.setTTL(state.TTL{Ms: 1000})
			sources, keys = append(sources, r), append(keys, key)
		}
		r := assembled(t, d, sources, raftfsm.Seed{Group: 8, Birth: 1, Range: keygroup.FullRange(groups), Epoch: 1, Incarnation: 1, Index: 1, Term: 1})
		r.wantFound(keys[0], true)
		r.wantFound(keys[1], false)
	}
}
