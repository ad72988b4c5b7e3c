package cluster_test

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/cluster/internal/disk"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/jobs/flinkfmt"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/raftfsm"
)

const jobPartitions = 32

func jobCall(id engine.FamilyID, job string, partition int, call branch.Call) state.Mutation {
	m := branchCall(id, call)
	m.Key = fmt.Append(nil, job, partition)
	return m
}

// storeJob leaves so many MiB that do not compress under the mark m.
func (k *kit) storeJob(id engine.FamilyID, job string, mib int) {
	random := rand.NewChaCha8([32]byte{job[0]})
	for p := range jobPartitions {
		rows := jobCall(id, job, p, branch.Call{Action: branch.Write, Branch: "b"})
		for i := range mib << 10 / jobPartitions {
			rows.Entries = append(rows.Entries, state.Entry{UserKey: fmt.Append(nil, i), Value: make([]byte, 1<<10)})
			_, _ = random.Read(rows.Entries[i].Value)
		}
		k.mustWrite(jobCall(id, job, p, branch.Call{Action: branch.Open, Branch: "b"}), rows,
			jobCall(id, job, p,
				branch.Call{Action: branch.Mark, Branch: "b", Mark: "m", Number: uint64(len(rows.Entries))}),
			jobCall(id, job, p, branch.Call{Action: branch.Close, Branch: "b"}))
	}
}

func (k *kit) releaseJob(id engine.FamilyID, job string) {
	for p := range jobPartitions {
		k.mustWrite(jobCall(id, job, p, branch.Call{Action: branch.Release, Mark: "m"}))
	}
}

// awaitAtMost waits until the files of every node take at most so many MiB. Links count once.
func (k *kit) awaitAtMost(mib int64) {
	k.t.Helper()
	for _, i := range k.Running() {
		k.Eventually("the space returns", func() error {
			sizes, sum, large := map[uint64]int64{}, int64(0), []string{}
			err := filepath.Walk(k.Dir(i), func(path string, info fs.FileInfo, err error) error {
				if err == nil && info.Name() != "BALLAST" && info.Name() != "filler" {
					sizes[info.Sys().(*syscall.Stat_t).Ino] = info.Size()
					if info.Size() > 1<<20 {
						large = append(large, fmt.Sprint(path[len(k.Dir(i)):], " ", info.Size()>>20))
					}
				}
				return err
			})
			for _, size := range sizes {
				sum += size
			}
			if err == nil && sum > mib<<20 {
				err = fmt.Errorf("node %d has %d MiB, with %q", i, sum>>20, large)
			}
			return err
		})
	}
}

func TestTheSpaceOfAReleasedJobReturnsOnEveryNode(t *testing.T) {
	t.Parallel()
	k := newKit(t, testcluster.Options{Engine: "rocks"})
	id := k.declareBranched()
	k.storeJob(id, "stays", 2)
	k.storeJob(id, "goes", 24)
	f := k.follower()
	k.Stop(f) // it hears of the release only after a restart
	k.releaseJob(id, "goes")
	k.Start(f)
	k.awaitAtMost(8)
	k.checkHashes()
}

// A replica that catches up from the log takes no snapshot, which would remove the files as well.
func TestTheSpaceOfAnUnusedFetchReturnsOnAQuietShard(t *testing.T) {
	t.Parallel()
	for role, nodes := range map[string]int{"leader": 1, "follower": 3} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			k, node := newKit(t, testcluster.Options{Nodes: nodes}), 0
			if nodes > 1 {
				node = k.follower()
			}
			fetch := filepath.Join(k.Dir(node), "groups", "1", "1", "incoming", strings.Repeat("c0", 32))
			k.Eventually("the node has made its replica", func() error {
				_, err := os.Stat(filepath.Dir(fetch))
				return err
			})
			k.Stop(node)
			if err := os.Mkdir(fetch, 0o750); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(fetch, "000026.sst"), make([]byte, 9<<20), 0o600); err != nil {
				t.Fatal(err)
			}
			k.Start(node)
			k.awaitAtMost(8)
		})
	}
}

func TestTheSpaceOfAReleasedJobReturnsAfterASplitAndAgainAfterARollback(t *testing.T) {
	t.Parallel()
	k := newCheckpointKit(t, testcluster.Options{Engine: "rocks"})
	m, id := &members{k.kit, 0}, k.declareBranched()
	k.storeJob(id, "stays", 2)
	k.storeJob(id, "goes", 24)
	m.reshape(splitOf(1))
	withBoth := k.mustCreate()
	release := func(job string) {
		for p := range jobPartitions {
			call := jobCall(id, job, p, branch.Call{Action: branch.Release, Mark: "m"})
			m.atLeaderOf(string(call.Key), func(ctx context.Context, leader *cluster.Node, r cluster.Route) error {
				done := make(chan raftfsm.Result, 1)
				leader.Submit(ctx, r, &raftfsm.Request{Mutations: []raftfsm.Mutation{{Mutation: call}}},
					func(res raftfsm.Result) { done <- res })
				res := <-done
				return res.Failure()
			})
		}
	}
	wantWhole := func(job string, mib int) {
		for p := range jobPartitions {
			q := state.Query{State: id, Kind: state.QueryBranchRange, Key: fmt.Append(nil, job, p), Limit: 1000,
				KeysOnly: true, Branch: &state.BranchQuery{Mark: "m"}}
			m.atLeaderOf(string(q.Key), func(ctx context.Context, leader *cluster.Node, r cluster.Route) error {
				reply, err := leader.Read(ctx, &cluster.ReadRequest{Route: r, Queries: []state.Query{q}})
				if err == nil && len(reply.Answers[0].Entries) != mib<<10/jobPartitions {
					t.Fatalf("%s has %d rows: %v", q.Key, len(reply.Answers[0].Entries), reply.Errs[0])
				}
				return err
			})
		}
	}
	release("goes")
	k.awaitAtMost(10)
	m.rollBackTo(withBoth.Number)
	wantWhole("goes", 24)
	release("goes")
	k.awaitAtMost(10)
	wantWhole("stays", 2)
}

func TestTheSpaceOfAReleasedJobReturnsOnAFullDisk(t *testing.T) {
	t.Parallel()
	k := newKit(t, testcluster.Options{Engine: "rocks", Nodes: 1, Unfounded: true})
	k.Stop(0)
	if err := unix.Mount("tmpfs", k.Dir(0), "tmpfs", 0, "size=400m"); err != nil {
		t.Skipf("a small disk needs root: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(k.Dir(0), unix.MNT_DETACH) })
	k.Start(0)
	defer k.Stop(0)
	k.Found()
	k.declare()
	id := k.declareBranched()
	k.storeJob(id, "stays", 10)
	k.storeJob(id, "goes", 70)
	filler, err := os.Create(filepath.Join(k.Dir(0), "filler"))
	for space := (disk.Space{Free: 1 << 30}); err == nil && space.Free > 30<<20; {
		if _, err = filler.Write(make([]byte, 1<<20)); err == nil {
			space, err = disk.SpaceOf(k.Dir(0))
		}
	}
	if err := errors.Join(err, filler.Close()); err != nil {
		t.Fatal(err)
	}
	k.releaseJob(id, "goes")
	k.awaitAtMost(16)
	k.mustWrite(k.put("room", "again"))
}

func TestAFullDiskTakesOnlyTheSmallBookkeepingOfAJob(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	k := newKit(t, testcluster.Options{Nodes: 1, Configure: fullWhen(&full)})
	id, notices := k.declareBranched(), branchedState
	notices.Name += flinkfmt.NoticesSuffix
	d, _, rev, err := k.Node(0).Declare(k.ctx(), notices)
	if k.rev = rev; err != nil {
		t.Fatal(err)
	}
	put := func(id engine.FamilyID, bytes int) error {
		m := branchCall(id, branch.Call{Action: branch.Write, Branch: "b"})
		m.Entries = []state.Entry{{UserKey: []byte("k"), Value: make([]byte, bytes)}}
		k.seq++
		request := k.request(k.seq, m)
		request.Prev = 0 // it may have been refused
		result := k.submit(0, request)
		return result.Failure()
	}
	full.Store(true)
	open := branch.Call{Action: branch.Open, Branch: "b"}
	k.mustWrite(branchCall(id, open), branchCall(d.ID, open))
	eventually(t, "rows are refused", func() bool { return errors.Is(put(id, 1), base.ErrDiskFull) })
	if small, large := put(d.ID, 60<<10), put(d.ID, 65<<10); small != nil || !errors.Is(large, base.ErrDiskFull) {
		t.Fatalf("a small notice: %v; a large one: %v", small, large)
	}
}

func fullWhen(full *atomic.Bool) func(int, *cluster.Options) {
	return func(_ int, o *cluster.Options) {
		o.DiskSpace = func(string) (cluster.DiskSpace, error) {
			free := map[bool]uint64{true: 30 << 20, false: 500 << 20}[full.Load()]
			return cluster.DiskSpace{Free: free, Total: 1 << 30}, nil
		}
	}
}

func TestAFullDiskCutsTheLogAndAllowsACompaction(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	k := newKit(t, testcluster.Options{Engine: "rocks", Configure: fullWhen(&full)})
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 256<<10)
	var clears []state.Mutation
	for i := range 48 {
		_, _ = random.Read(value)
		put := k.put(fmt.Sprint(i), hex.EncodeToString(value[:128<<10]))
		k.mustWrite(put)
		clears = append(clears, state.Mutation{State: put.State, Op: state.OpClear, Key: put.Key})
	}
	full.Store(true)
	for _, i := range k.Running() {
		k.Eventually("the log is cut", func() error {
			if log, err := os.ReadDir(filepath.Join(k.Dir(i), "raftlog")); err != nil ||
				log[0].Name() == "00000001.rlog" {
				return fmt.Errorf("%v, %w", log, err)
			}
			return nil
		})
	}
	k.mustWrite(clears...)
	if a, b, err := k.Node(0).CompactShard(k.ctx(), 1); err != nil || b > a/10 {
		t.Fatal(a, b, err)
	}
	k.awaitAtMost(4)
}
