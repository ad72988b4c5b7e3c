package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

func TestABadSectorHasTheReplicaRebuilt(t *testing.T) {
	eachEngine(t, func(t *testing.T, e string) {
		k := newKit(t, testcluster.Options{Engine: e})
		onDisk(k)
		victim := k.Leader(1)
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
