package cluster_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/objectstore/fault"
)

func incompressible(size int) string {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return base64.StdEncoding.EncodeToString(b)[:size]
}

// The object store has the files of the uploader, which is a follower.
func TestMovedReplicaReadsFromTheObjectStore(t *testing.T) {
	t.Parallel()
	k := newCheckpointKit(t, testcluster.Options{Engine: "rocks", Nodes: 4, Configure: func(i int, o *cluster.Options) {
		smallLog(i, o)
		o.ElectionTimeout *= 8 // under another leader the files would differ
	}})
	k.mustWrite(k.put("large", incompressible(2<<20)))
	k.mustCreate()
	var reads atomic.Int64
	k.faults(func(op fault.Op, _ string) fault.Fault {
		if op == fault.OpGet {
			reads.Add(1)
		}
		return fault.Fault{}
	})
	k.Eventually("the replica has moved", func() error {
		_, err := k.Node(0).Rescale(k.ctx(), cluster.RescaleRequest{Kind: meta.OperationMove, Shard: 1, Node: "n4", Token: "once"})
		return errors.Join(err, k.votes(3))
	})
	if reads.Load() == 0 {
		t.Error("nothing was read from the object store")
	}
}

func TestSnapshotIsReplacedWhenTheStoreShrinks(t *testing.T) {
	t.Parallel()
	k := newCheckpointKit(t, testcluster.Options{Engine: "rocks", Nodes: 1})
	putAll := func(value string) {
		for _, key := range []string{"a", "b", "c", "d"} {
			k.mustWrite(k.put(key, value))
		}
	}
	putAll(incompressible(3 << 20))
	if _, _, err := k.Node(0).SnapshotShard(k.ctx(), 1); err != nil {
		t.Fatal(err)
	}
	old := k.largestSnapshotFile(0)
	putAll("small")
	if _, _, err := k.Node(0).CompactShard(k.ctx(), 1); err != nil {
		t.Fatal(err)
	}
	k.Eventually("the old snapshot is gone", func() error {
		if _, err := os.Stat(old); err == nil {
			return fmt.Errorf("%s is there", old)
		}
		return nil
	})
}
