package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/internal/state/ttl"
	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/keygroup"
)

// awaitWarning waits until the status and the console have a warning with that text, or have
// none with it, and the cluster is healthy.
func (m *members) awaitWarning(text string, present bool) {
	m.t.Helper()
	m.Eventually(fmt.Sprintf("the warning %q is there: %v", text, present), func() error {
		st, err := m.Node(m.via).Status(m.ctx())
		if err != nil {
			return err
		}
		o := m.Node(m.via).Overview(m.ctx())
		if len(st.Problems) > 0 || o.Health != console.Healthy ||
			strings.Contains(strings.Join(st.Warnings, "\n"), text) != present || strings.Contains(fmt.Sprint(o.Problems), text) != present {
			return fmt.Errorf("%q, %q, %+v", st.Problems, st.Warnings, o.Problems)
		}
		return nil
	})
}

func TestStatusNamesALostMajorityAndNoDeadLeader(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Shards: 3}), 0}
		m.awaitStatus("")
		m.Stop(1)
		m.awaitStatus("keelctl node replace n2")
		m.Stop(2)
		m.awaitStatus("the system group has no leader")
		m.awaitStatus("keelctl cluster recover --lost n2,n3 --dry-run")
		m.Eventually("no shard has a leader", func() error {
			top, err := m.Node(0).Topology(m.ctx(), 0)
			m.noError(err)
			if top.SystemLeaderHint != "" || slices.ContainsFunc(top.Shards, func(s cluster.ShardInfo) bool { return s.LeaderHint != "" }) {
				return fmt.Errorf("%+v", top)
			}
			return nil
		})
		nodes := m.Node(0).Overview(m.ctx()).Nodes
		if nodes[0].DiskSize == 0 || nodes[0].DownMs != 0 || nodes[1].DownMs == 0 || nodes[1].DownMs >= nodes[0].UptimeMs {
			t.Errorf("%+v", nodes)
		}
	})
}

func TestEmptyNodesOfALostMajorityAreAdvisedNeitherInitNorReplace(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{}), 0}
		m.Stop(2)
		m.emptyDisk(1)
		m.Eventually("the status advises only the recovery", func() error {
			st, err := m.Node(0).Status(m.ctx())
			m.noError(err)
			if said := strings.Join(st.Problems, "; "); !strings.Contains(said, "belongs to no cluster") || st.LostQuorum == "" || strings.Contains(said, "node replace") {
				return errors.New(said)
			}
			return nil
		})
		m.Eventually("the empty node tells clients that the cluster exists", func() error {
			if _, err := m.Node(1).Topology(m.ctx(), 0); !errors.Is(err, base.ErrNotFounded) || strings.Contains(err.Error(), "cluster init") {
				return errors.Join(errors.New("it does not"), err)
			}
			return nil
		})
	})
}

func TestStatusNamesMissingReplicas(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Replication: 1}), 0}
		m.awaitWarning("keelctl cluster set-replication 3", true)
		m.awaitOperation(m.begin(setReplication(3)), meta.PhaseDone, "")
		m.awaitWarning("set-replication", false)
		m.awaitOperation(m.begin(cluster.RescaleRequest{Kind: meta.OperationDrain, Node: "n3", Reduce: true}), meta.PhaseDone, "")
		m.awaitStatus("only 2 of 3 replicas exist of S1. Only 2 nodes can take replicas")
		m.change(meta.OperationUndrain, 2)
		m.awaitStatus("with: keelctl cluster set-replication 3")
		m.awaitOperation(m.begin(cluster.RescaleRequest{Kind: meta.OperationRebalance}), meta.PhaseDone, "")
		m.awaitStatus("")
	})
}

func TestStatusNamesAZoneThatCannotBeLost(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Zones: []string{"a", "a", "b"}}), 0}
		m.awaitWarning(`zone "a" would leave no quorum in system, S1`, true)
		m.change(meta.OperationAdd, m.Add("c"))
		m.awaitWarning(`zone "a" would leave no quorum in S1`, true)
		m.awaitOperation(m.begin(cluster.RescaleRequest{Kind: meta.OperationRebalance}), meta.PhaseDone, "")
		m.awaitWarning("zone", false)
	})
}

func TestCertificateIsWarnedAboutByItsLifetimeAndThenEndsReadiness(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var left atomic.Int64
		left.Store(int64(12 * time.Hour))
		m := &members{newKit(t, testcluster.Options{Nodes: 1, Configure: func(_ int, o *cluster.Options) {
			o.Certificate = func() (time.Time, time.Time) {
				expires := time.Now().Add(time.Duration(left.Load()))
				return expires.Add(-24 * time.Hour), expires
			}
		}}), 0}
		m.awaitWarning("certificate", false)
		left.Store(int64(5 * time.Hour))
		m.awaitWarning("certificate of node n1", true)
		left.Store(int64(-time.Second))
		if ready, why := m.Node(0).Ready(); ready || !strings.Contains(why, "expired") {
			t.Errorf("ready %v: %s", ready, why)
		}
		left.Store(int64(23 * time.Hour))
		m.awaitWarning("certificate", false)
	})
}

func TestValuesExpireAfterClocksWereAYearAhead(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const year = 365 * 24 * time.Hour
		var ahead atomic.Int64
		m := &members{newKit(t, testcluster.Options{Nodes: 1, Configure: func(_ int, o *cluster.Options) {
			o.WallClock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		}}), 0}
		d, _, rev, err := m.Node(0).Declare(m.ctx(), state.Declaration{Keyspace: "kit", Name: "brief", Kind: state.KindValue,
			KeyType: keygroup.String, ValueType: keygroup.String, TTL: ttl.Config{Ms: 200}})
		m.noError(err)
		m.values, m.rev = d.ID, rev
		awaitExpiry := func() {
			m.Eventually("the value has expired", func() error {
				if got := m.value("k"); got != "" {
					return fmt.Errorf("it is %q", got)
				}
				return nil
			})
		}
		m.mustWrite(m.put("k", "before"))
		ahead.Store(int64(year))
		m.awaitWarning("ahead of the clock of S1", true)
		m.mustWrite(m.put("k", "meanwhile"))
		ahead.Store(0)
		awaitExpiry()
		m.awaitWarning("clock", false)

		ahead.Store(int64(year))
		m.Restart(0)
		m.mustWrite(m.put("k", "under a new leader"))
		ahead.Store(0)
		m.awaitWarning("the clock of S1 is up to 87", true)
		awaitExpiry()
	})
}
