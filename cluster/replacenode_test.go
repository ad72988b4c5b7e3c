package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// R3. The first node would bootstrap the system group and the shard if it followed old metadata.
func TestReplacedNodeReturnsUnderNewReplicaIDs(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{}), 1}
		replace, oldDisk := nodeChange(meta.OperationReplace, 0), filepath.Join(t.TempDir(), "old")
		m.refuses(replace, "is running")
		m.refuses(nodeChange(meta.OperationReplace, 8), "keelctl node add")
		for range 2 {
			m.mustWrite(m.add("k", 1))
			before := m.groupsOn(0)
			m.Stop(0)
			m.noError(errors.Join(os.RemoveAll(oldDisk), os.Rename(m.Dir(0), oldDisk)))
			m.refuses(replace, "cannot be reached")
			m.Start(0)
			m.awaitStatus("keelctl node replace n1")
			m.refuses(nodeChange(meta.OperationAdd, 0), "keelctl node replace n1")
			id := m.begin(replace)
			top, err := m.Node(1).Topology(m.ctx(), 0)
			m.noError(err)
			for _, r := range top.Shards[0].Replicas {
				if r.Replica == before[1].Replica {
					t.Fatalf("the empty disk was given replica %s of the lost one", r.Replica)
				}
			}
			m.awaitOperation(id, meta.PhaseDone, "")
			if after := m.groupsOn(0); after[0].Replica == before[0].Replica || after[1].Replica == before[1].Replica || !after[1].Voter {
				t.Fatalf("before %+v, after %+v", before, after)
			}
			m.awaitStatus("")
		}
		m.checkHashes()
		m.Stop(2)
		m.Restart(0)
		m.mustWrite(m.add("k", 1))
		m.wantSum(3)

		m.Wipe(0)
		m.noError(os.Rename(oldDisk, m.Dir(0)))
		refusal := m.TryStart(0)
		m.Eventually("the old disk is refused", func() error {
			if err := errors.Join(refusal, m.Fatal(0)); !strings.Contains(fmt.Sprint(err), "was replaced") {
				return errors.Join(errors.New("not yet"), err)
			}
			return nil
		})
	})
}

func TestReplaceNeedsAQuorumOfEachShard(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Shards: 3, Replication: 2}), 0}
		m.emptyDisk(2)
		m.refuses(nodeChange(meta.OperationReplace, 2), "no quorum without node n3")
	})
}

func TestReplaceReleasesOperationsThatWaitForTheNode(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Shards: 2}), 0}
		m.change(meta.OperationAdd, m.Add(""))
		m.noError(os.WriteFile(filepath.Join(m.Dir(3), "groups"), nil, 0o600)) // it cannot create replicas
		drain := m.begin(nodeChange(meta.OperationDrain, 2))
		m.awaitOperation(drain, meta.PhaseMove, "on node n4 does not answer")
		for _, lost := range []int{2, 3} { // the source, then the target
			m.emptyDisk(lost)
			m.change(meta.OperationReplace, lost)
		}
		m.awaitOperation(drain, meta.PhaseDone, "")
		m.awaitStatus("")

		merge := m.begin(cluster.RescaleRequest{Kind: meta.OperationMerge, Shard: 1, Other: 2})
		m.emptyDisk(1)
		m.change(meta.OperationReplace, 1)
		m.awaitOperation(merge, meta.PhaseDone, "")
		m.awaitStatus("")
	})
}

func TestReplaceAfterAnAutomaticDrain(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Nodes: 4, Configure: func(_ int, o *cluster.Options) { o.Rescale.RepairAfter = time.Second }}), 0}
		awaitState := func(want meta.NodeState) {
			m.Eventually("n2 has no replica and is "+string(want), func() error {
				top, err := m.Node(0).Topology(m.ctx(), 0)
				if err == nil && (top.Nodes[1].State != string(want) || m.generation(1) != 0) {
					err = fmt.Errorf("%+v", top)
				}
				return err
			})
		}
		m.emptyDisk(1)
		awaitState(meta.NodeDraining)
		m.change(meta.OperationReplace, 1)
		awaitState(meta.NodeMember)
		m.awaitStatus("")
	})
}

func TestPeerThatMissedAReplaceAcceptsOnlyTheNewDisk(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Nodes: 5, Replication: 5}), 0}
		m.awaitStatus("")
		m.Stop(4)
		m.Stop(3)
		oldDisk := filepath.Join(t.TempDir(), "old")
		m.noError(os.Rename(m.Dir(3), oldDisk))
		m.Start(3)
		m.change(meta.OperationReplace, 3)
		for i := range 4 {
			m.Stop(i)
		}
		m.Start(3) // without a quorum, so n5 keeps its old metadata
		m.Start(4)
		m.Eventually("n5 accepts the new disk", func() error {
			st, err := m.Node(4).Status(m.ctx())
			if err == nil && st.Unreachable["n4"] != "" {
				err = errors.New(st.Unreachable["n4"])
			}
			return err
		})
		m.Wipe(3)
		m.noError(os.Rename(oldDisk, m.Dir(3)))
		refusal := m.TryStart(3)
		m.Eventually("n5 refuses the old disk", func() error {
			if err := errors.Join(refusal, m.Fatal(3)); !errors.Is(err, cluster.ErrStaleDirectory) {
				return errors.Join(errors.New("not yet"), err)
			}
			return nil
		})
	})
}
