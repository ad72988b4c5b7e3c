package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

func TestABadSectorHasTheReplicaRebuilt(t *testing.T) {
	eachEngine(t, func(t *testing.T, e string) {
		k := newKit(t, testcluster.Options{Engine: e})
		onDisk(k)
		victim := k.withSnapshot(e)
		path, _ := largest(t, k.Dir(victim), replicaFiles[e].image)
		// Nothing is mapped at address 0, so reading this file gives EIO.
		if err := errors.Join(os.Remove(path), os.Symlink("/proc/self/mem", path)); err != nil {
			t.Fatal(err)
		}
		for _, r := range k.scrub((victim + 1) % 3) {
			if strings.Contains(fmt.Sprint(r.Findings), "input/output error") != (r.Node == testcluster.ID(victim)) {
				t.Fatalf("the scrub says %+v", r)
			}
		}
		k.awaitRebuilt(victim)
	})
}

func TestDamageOfTheOnlyReplicaIsFinal(t *testing.T) {
	t.Parallel()
	k := newKit(t, testcluster.Options{Engine: "rocks", Nodes: 1})
	for i := range 200 {
		k.mustWrite(k.put(fmt.Sprint("k", i), strings.Repeat(fmt.Sprint(i), 300)))
	}
	if _, _, err := k.Node(0).CompactShard(k.ctx(), 1); err != nil {
		t.Fatal(err)
	}
	k.Stop(0)
	path, size := largest(t, k.Dir(0), replicaFiles["rocks"].store)
	flip(t, path, size/3)
	k.Start(0)
	k.WaitReady()
	var failed error
	for i := range 200 {
		_, err := k.readAt(0, time.Minute, state.Query{State: k.values, Kind: state.QueryGet,
			Key: fmt.Append(nil, "k", i)})
		failed = errors.Join(failed, err)
	}
	if !errors.Is(failed, base.ErrCorrupt) {
		t.Fatalf("the reads say: %v", failed)
	}
}

// rotten makes two shards, and flips a byte in a table of one of them on the first node. Nothing has read it yet.
func rotten(t *testing.T, nodes int, shard base.GroupID) *members {
	t.Helper()
	m := &members{kit: newKit(t, testcluster.Options{Engine: "rocks", Nodes: nodes})}
	for i := range 200 {
		m.mustWrite(m.put(fmt.Sprint("k", i), strings.Repeat(fmt.Sprint(i), 300)))
	}
	m.reshape(splitOf(1))
	m.WaitReady()
	for _, half := range []base.GroupID{1, 2} {
		m.Eventually("the halves share no table", func() error {
			if _, settling := m.Node(0).ShardSize(half); settling {
				return errors.New("it is settling")
			}
			_, _, err := m.Node(0).CompactShard(m.ctx(), half)
			return err
		})
	}
	m.Stop(0)
	path, size := largest(t, m.Dir(0), fmt.Sprintf("groups/%d/1/store-*/*.sst", uint64(shard)))
	flip(t, path, size/3)
	m.Start(0)
	m.WaitReady()
	return m
}

func TestAMergeThatMeetsDamageHasTheReplicaRebuilt(t *testing.T) {
	t.Parallel()
	for _, shard := range []base.GroupID{1, 2} {
		t.Run(shard.String(), func(t *testing.T) {
			t.Parallel()
			m := rotten(t, 3, shard)
			m.reshape(mergeOf(1, 2))
			m.WaitReady()
			m.checkHashes()
		})
	}
}

func TestAMergeNamesDamageThatNoPeerCanRepair(t *testing.T) {
	t.Parallel()
	m := rotten(t, 1, 2)
	m.awaitPhase(m.begin(mergeOf(1, 2)), meta.PhasePrepare, "its replica of S2 is damaged")
}

func TestACompactionThatMeetsDamageHasTheReplicaRebuilt(t *testing.T) {
	t.Parallel()
	m := rotten(t, 3, 1)
	_, _, _ = m.Node(0).CompactShard(m.ctx(), 1) // it may fail
	m.awaitRebuilt(0)
}

func TestAStoreWithADamagedVersionIsBuiltAgain(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ engine, file string }{
		{"rocks", "keelstate-engine"}, {"mem", "keelstate-engine"}, {"mem", "MANIFEST"}, {"mem", "image-*"},
	} {
		t.Run(c.engine+"/"+c.file, func(t *testing.T) {
			t.Parallel()
			k := newKit(t, testcluster.Options{Engine: c.engine})
			onDisk(k)
			victim := k.follower()
			k.Stop(victim)
			path, _ := largest(t, k.Dir(victim), "groups/1/1/store-*/"+c.file)
			flip(t, path, 9)
			k.Start(victim)
			k.mustWrite(k.add("s", 1))
			k.WaitReady()
			k.Eventually("the replica has it all", func() error { return k.level(victim) })
			k.checkHashes()
		})
	}
}
