package raftfsm_test

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

// A follower applies in one batch what its leader applied one by one.
func TestFeedsDoNotDependOnTheBatching(t *testing.T) {
	for seed := range uint64(6) {
		random, leader, follower := rand.New(rand.NewPCG(seed, 1)), newReplica(t, raftfsm.Options{}), newReplica(t, raftfsm.Options{})
		feedID := engine.FamilyID(50)
		declare := func() {
			feedID++
			leader.ok(leader.command(raftfsm.AppendDeclare(nil, []state.Declaration{{ID: feedID, Keyspace: "ks", Name: "_feed.1", Kind: state.KindFeed,
				KeyType: keygroup.String, ValueType: keygroup.Bytes, Function: fmt.Sprint(valueID), CodecVersion: 1}})))
		}
		declare()
		for range 100 {
			key := fmt.Sprint(random.IntN(20))
			write := put(key, strings.Repeat("v", 1<<random.IntN(19)))
			written := leader.command(leader.encode(request(write)))
			leader.ok(written)
			trim := state.Mutation{State: feedID, Op: state.OpFeedTrim, Group: groupOf(key), Value: binary.BigEndian.AppendUint64(nil, written.Sequence)}
			switch random.IntN(40) {
			case 0:
				leader.ok(leader.command(raftfsm.AppendDrop(nil, []engine.FamilyID{feedID})))
				declare()
			case 1, 2, 3:
				leader.ok(leader.command(leader.encode(request(trim))))
			case 4, 5:
				if refused := leader.write(request(write, trim, add(sumID, key, []byte("no number")))); refused.Failure() == nil {
					t.Fatal("a bad element was added")
				}
			}
		}
		follower.m.ApplyBatch(leader.log[len(follower.log):])
		follower.log = append(follower.log, leader.log[len(follower.log):]...)
		if got, want := follower.dump(), leader.dump(); got != want {
			t.Fatalf("seed %d: the follower has\n%s\nand the leader\n%s", seed, got, want)
		}
	}
}
