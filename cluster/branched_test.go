package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/keygroup"
)

var branchedState = state.Declaration{Keyspace: "jobs", Name: "app", Kind: state.KindBranched, KeyType: keygroup.String, ValueType: keygroup.Bytes}

func (k *kit) declareBranched() (id engine.FamilyID) {
	k.t.Helper()
	k.Eventually("the state is declared", func() error {
		d, _, rev, err := k.Node(0).Declare(k.ctx(), branchedState)
		id, k.rev = d.ID, max(k.rev, rev)
		return err
	})
	return id
}

func branchCall(id engine.FamilyID, call branch.Call) state.Mutation {
	return state.Mutation{State: id, Op: state.OpBranch, Key: []byte("p"), Value: call.Append(nil)}
}

func TestBranchedStateWaitsForTheUpgrade(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newUpgradeKit(t, 0, 0, 3)
		for _, text := range []string{"branched state needs cluster version 4", "keelctl cluster upgrade finalize"} {
			k.refuses(text, func() error {
				_, _, _, err := k.Node(0).Declare(k.ctx(), branchedState)
				return err
			})
		}
		k.restartWith(2, 0)
		k.Eventually("the upgrade is finalized", func() error { return k.finalize() })
		k.mustWrite(branchCall(k.declareBranched(), branch.Call{Action: branch.Open, Branch: "b"}))
	})
}

func TestCopyingAMarkWaitsForTheUpgrade(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newUpgradeKit(t, 0, 0, 4)
		id := k.declareBranched()
		k.mustWrite(branchCall(id, branch.Call{Action: branch.Open, Branch: "b"}),
			branchCall(id, branch.Call{Action: branch.Mark, Branch: "b", Mark: "m"}))
		pin := branchCall(id, branch.Call{Action: branch.Copy, Branch: "m", Mark: "pin"})
		k.refuses("copying a mark needs cluster version 5", func() error {
			res := k.submit(k.Leader(1), k.request(k.seq+1, pin))
			return res.Failure()
		})
		k.restartWith(2, 0)
		k.Eventually("the upgrade is finalized", func() error { return k.finalize() })
		k.Eventually("the mark is copied", func() error {
			res := k.submit(k.Leader(1), k.request(k.seq+1, pin))
			return res.Failure()
		})
	})
}

func TestPlannedSweepsWaitForTheUpgrade(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newUpgradeKit(t, 0, 0, 4)
		id := k.declareBranched()
		write := branchCall(id, branch.Call{Action: branch.Write, Branch: "b"})
		write.Entries = []state.Entry{{UserKey: []byte("k"), Value: make([]byte, 100<<10)}}
		k.mustWrite(branchCall(id, branch.Call{Action: branch.Open, Branch: "b"}), write)
		litterAndAwait := func(writes uint64, prepared bool) {
			k.mustWrite(branchCall(id, branch.Call{Action: branch.Mark, Branch: "b", Mark: "m", Number: writes}),
				write, branchCall(id, branch.Call{Action: branch.Release, Mark: "m"}))
			k.Eventually("all replicas have swept", func() error {
				for _, i := range k.Running() {
					trees, err := k.Node(i).BranchedTrees(1, id)
					if err != nil || len(trees) != 1 || trees[0].Pending || trees[0].Prepared != prepared ||
						trees[0].KeptBytes>>10 != 100 {
						return fmt.Errorf("node %d has %+v: %w", i, trees, err)
					}
				}
				return nil
			})
		}
		litterAndAwait(1, false)
		k.restartWith(2, 0)
		k.Eventually("the upgrade is finalized", func() error { return k.finalize() })
		k.Eventually("the tree is prepared", func() error {
			if trees, err := k.Node(2).BranchedTrees(1, id); err != nil || len(trees) != 1 || !trees[0].Prepared {
				return fmt.Errorf("%+v: %w", trees, err)
			}
			return nil
		})
		litterAndAwait(2, true)
	})
}

func TestNearlyFullDiskRefusesOnlyNewRows(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var free atomic.Uint64
		free.Store(10 << 30)
		k := newKit(t, testcluster.Options{Configure: func(_ int, o *cluster.Options) {
			o.DiskSpace = func(string) (cluster.DiskSpace, error) {
				return cluster.DiskSpace{Free: free.Load(), Total: 100 << 30}, nil
			}
		}})
		id := k.declareBranched()
		k.mustWrite(branchCall(id, branch.Call{Action: branch.Open, Branch: "b"}), branchCall(id, branch.Call{Action: branch.Mark, Branch: "b", Mark: "m"}))
		free.Store(100 << 20)
		k.Eventually("all disks are nearly full", func() error {
			for _, i := range k.Running() {
				if _, why := k.Node(i).Ready(); !strings.Contains(why, "nearly full") {
					return fmt.Errorf("node %d: %q", i, why)
				}
			}
			return nil
		})
		write := func(id engine.FamilyID, value []byte) state.Mutation {
			m := branchCall(id, branch.Call{Action: branch.Write, Branch: "b"})
			m.Entries = []state.Entry{{UserKey: []byte("gone"), Null: true},
				{UserKey: []byte("k"), Value: value, Null: value == nil}}
			return m
		}
		books := branchedState
		books.Name += ".checkpoints"
		d, _, rev, err := k.Node(0).Declare(k.ctx(), books)
		if k.rev = rev; err != nil {
			t.Fatal(err)
		}
		k.mustWrite(branchCall(d.ID, branch.Call{Action: branch.Open, Branch: "b"}), write(d.ID, []byte("a notice")))
		for _, m := range []state.Mutation{write(id, []byte{}), write(d.ID, make([]byte, 64<<10))} {
			k.refuses("nearly full", func() error {
				res := k.submit(k.Leader(1), k.request(k.seq+1, m))
				return res.Failure()
			})
		}
		k.mustWrite(branchCall(id, branch.Call{Action: branch.Open, Branch: "c", Mark: "m"}), write(id, nil),
			branchCall(id, branch.Call{Action: branch.Mark, Branch: "b", Mark: "n", Number: 2}),
			branchCall(id, branch.Call{Action: branch.Copy, Branch: "n", Mark: "pin"}))
		k.mustWrite(branchCall(id, branch.Call{Action: branch.Release, Mark: "m"}))
		k.mustWrite(branchCall(id, branch.Call{Action: branch.Close, Branch: "b"}))
		for _, gone := range []state.BranchQuery{{Mark: "m"}, {Branch: "b"}} {
			k.Eventually("it is gone", func() error {
				a, err := k.readAt(k.Leader(1), testcluster.Wait, state.Query{State: id, Kind: state.QueryBranchRange, Key: []byte("p"), Branch: &gone})
				if !errors.Is(err, base.ErrNotFound) {
					return fmt.Errorf("%+v: %+v, %w", gone, a, err)
				}
				return nil
			})
		}
	})
}

func TestCensusReachesTheMetricsAndTheConsole(t *testing.T) {
	simulated(t, func(t *testing.T) {
		registries := make([]*prometheus.Registry, 3)
		k := newKit(t, testcluster.Options{Configure: func(i int, o *cluster.Options) {
			registries[i] = prometheus.NewRegistry()
			o.Registerer = registries[i]
		}})
		await := func(want console.Census, series ...string) {
			t.Helper()
			k.Eventually("all consoles have the census, and one node exports it", func() error {
				var got []string
				for _, i := range k.Running() {
					for _, s := range k.Node(i).Overview(k.ctx()).States {
						if (s.Census != nil) != (s.Kind == "branched") {
							return fmt.Errorf("node %d shows %+v", i, s)
						} else if s.Census == nil {
							continue
						}
						if want.OldestMs = s.Census.OldestMs; *s.Census != want || (want.OldestMs > 0) != (want.Marks > 0) {
							return fmt.Errorf("node %d shows %+v", i, s.Census)
						}
					}
					families, err := registries[i].Gather()
					if err != nil {
						t.Fatal(err)
					}
					for _, f := range families {
						for _, m := range f.GetMetric() {
							if name, ok := strings.CutPrefix(f.GetName(), "keelstate_branched_"); ok && (name == "marks" || name == "open_branches") {
								l := m.GetLabel()
								got = append(got, fmt.Sprint(name, " ", l[0].GetValue(), " ", l[1].GetValue(), "/", l[2].GetValue(), " ", m.GetGauge().GetValue()))
							}
						}
					}
				}
				if !slices.Equal(got, series) {
					return fmt.Errorf("the metrics are %q", got)
				}
				return nil
			})
		}
		id := k.declareBranched()
		k.mustWrite(branchCall(id, branch.Call{Action: branch.Open, Branch: "b"}), branchCall(id, branch.Call{Action: branch.Mark, Branch: "b", Mark: "m1", Label: "first"}))
		k.mustWrite(branchCall(id, branch.Call{Action: branch.Mark, Branch: "b", Mark: "m2", Label: "second"}))
		await(console.Census{Shards: 1, Marks: 2, Branches: 1, OldestLabel: "first"}, "marks S1 jobs/app 2", "open_branches S1 jobs/app 1")

		k.mustWrite(branchCall(id, branch.Call{Action: branch.Release, Mark: "m1"}))
		k.Stop(k.Leader(1))
		await(console.Census{Shards: 1, Marks: 1, Branches: 1, OldestLabel: "second"}, "marks S1 jobs/app 1", "open_branches S1 jobs/app 1")

		k.Eventually("the state is dropped", func() error {
			_, err := k.Node(k.Running()[0]).Drop(k.ctx(), "jobs", "app")
			return err
		})
		await(console.Census{})
	})
}
