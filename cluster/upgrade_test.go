package cluster_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/keygroup"
)

// upgradeKit is a cluster whose nodes offer the versions in builds; 0 is this build.
type upgradeKit struct {
	*kit
	builds []int
}

func newUpgradeKit(t *testing.T, builds ...int) *upgradeKit {
	t.Helper()
	return &upgradeKit{builds: builds, kit: newKit(t, testcluster.Options{Configure: func(i int, o *cluster.Options) { o.MaxClusterVersion = builds[i] }})}
}

func (k *upgradeKit) restartWith(node, build int) {
	k.t.Helper()
	k.builds[node] = build
	k.Restart(node)
	k.waitHealthy()
}

func (k *upgradeKit) status() *cluster.UpgradeStatus {
	k.t.Helper()
	st, err := k.Node(0).UpgradeStatus(k.ctx())
	if err != nil {
		k.t.Fatal(err)
	}
	return st
}

func (k *upgradeKit) finalize(without ...base.NodeID) error {
	_, err := k.Node(0).FinalizeUpgrade(k.ctx(), without, false)
	return err
}

// refuses demands that f never succeeds, and that it comes to fail with text.
func (k *kit) refuses(text string, f func() error) {
	k.t.Helper()
	k.Eventually("the refusal says "+text, func() error {
		err := f()
		if err == nil {
			k.t.Fatalf("no refusal that says %q", text)
		}
		if strings.Contains(err.Error(), text) && base.OutcomeOf(err) == base.OutcomeNotApplied {
			return nil
		}
		return err
	})
}

func TestNewClusterStartsAtTheHighestVersion(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newUpgradeKit(t, 0, 0, 0)
		if st := k.status(); st.Version < 2 || st.Version != st.Target || k.Node(2).Identity().Version != st.Version {
			t.Fatalf("%+v", st)
		}
	})
}

func TestUpgradeIsReversibleUntilItIsFinalized(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newUpgradeKit(t, 0, 0, 1)
		k.mustWrite(k.put("k", "first"))
		k.refuses("n3 supports cluster versions up to 1", func() error { return k.finalize() })
		k.restartWith(2, 0)
		k.refuses("keelctl cluster upgrade finalize", func() error {
			_, err := k.Node(0).AllowRejoin(k.ctx(), "n2", false)
			return err
		})
		expiring := func() error {
			_, _, _, err := k.Node(0).Declare(k.ctx(), state.Declaration{Keyspace: "gated", Name: "v", Kind: state.KindValue,
				KeyType: keygroup.String, ValueType: keygroup.String, TTL: state.TTL{Ms: 1000}})
			return err
		}
		k.refuses("keelctl cluster upgrade finalize", expiring)
		k.Eventually("a dry run passes", func() error { _, err := k.Node(0).FinalizeUpgrade(k.ctx(), nil, true); return err })
		k.restartWith(1, 1)
		k.restartWith(1, 0)
		if st := k.status(); st.Version != 1 {
			t.Fatalf("the version rose by itself: %+v", st)
		}
		for range 2 {
			k.Eventually("the upgrade is finalized", func() error { return k.finalize() })
		}
		if st := k.status(); st.Version != st.Target || st.Version < 2 {
			t.Fatalf("%+v", st)
		}
		k.Eventually("a TTL is allowed", expiring)
		k.Stop(1)
		k.builds[1] = 1
		if err := k.TryStart(1); !errors.Is(err, base.ErrFormatVersion) {
			t.Fatalf("a downgrade after finalizing: %v", err)
		}
		k.wantValue("first")
	})
}

func TestVersion5WaitsForEveryNodeOfVersion4(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newUpgradeKit(t, 0, 0, 4)
		k.mustWrite(k.put("k", "first"))
		if st := k.status(); st.Version != 4 || st.Target < 5 {
			t.Fatalf("%+v", st)
		}
		k.refuses("n3 supports cluster versions up to 4", func() error { return k.finalize() })
		k.restartWith(2, 0)
		k.Eventually("the upgrade is finalized", func() error { return k.finalize() })
		k.Stop(2)
		k.builds[2] = 4
		if err := k.TryStart(2); !errors.Is(err, base.ErrFormatVersion) {
			t.Fatalf("a downgrade after finalizing: %v", err)
		}
		k.wantValue("first")
	})
}

func TestFinalizeWithoutALostNode(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newUpgradeKit(t, 0, 0, 1)
		k.Stop(2)
		k.refuses("--without n3", func() error { return k.finalize() })
		k.refuses("not a member", func() error { return k.finalize("n3", "n9") })
		k.Eventually("the upgrade is finalized", func() error { return k.finalize("n3") })
		err := k.TryStart(2)
		if err == nil {
			eventually(t, "the old build exits", func() bool { err = k.Fatal(2); return err != nil })
		}
		if !strings.Contains(err.Error(), "cluster version") {
			t.Fatalf("the old build returns: %v", err)
		}
		k.restartWith(2, 0)
		eventually(t, "its directory is marked", func() bool { return k.Node(2).Identity().Version == k.status().Version })
	})
}

// W6: a client of a lost cluster holds versions that were given out after the
// checkpoint. No cluster restored from it gives them out again.
func TestRestoredClustersReuseNoVersion(t *testing.T) {
	simulated(t, func(t *testing.T) {
		source := newRouter(newCheckpointKit(t, testcluster.Options{Nodes: 1, Configure: calm}))
		source.update(source.put("k", "checkpointed"))
		uri := source.mustCreate().URI
		var highest uint64
		write := func(r *router) {
			t.Helper()
			for range 5 {
				r.update(r.put("k", "later"))
				reply, err := r.Node(0).Read(r.ctx(), &cluster.ReadRequest{Route: r.routeOf("k"), Queries: []state.Query{{State: r.values, Kind: state.QueryGet, Key: []byte("k")}}})
				if err != nil {
					t.Fatal(err)
				}
				version := reply.Answers[0].Version
				if version <= highest || version >= 1<<53 {
					t.Fatalf("version %d follows %d", version, highest)
				}
				highest = version
			}
		}
		write(source)
		for range 2 {
			write(source.sharing(testcluster.Options{Nodes: 1}).restored(uri))
		}
	})
}

func TestJoinsWaitForTheUpgrade(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newUpgradeKit(t, 0, 0, 2)
		d, _, _, err := k.Node(0).Declare(k.ctx(), state.Declaration{Keyspace: "gated", Name: "j", Kind: state.KindMap,
			KeyType: keygroup.String, UserKeyType: keygroup.Bytes, ValueType: keygroup.Bytes})
		if err != nil {
			t.Fatal(err)
		}
		k.refuses("keelctl cluster upgrade finalize", func() error {
			res := k.write(state.Mutation{State: d.ID, Op: state.OpJoin, Key: []byte("k"), Value: make([]byte, 16)})
			return res.Failure()
		})
	})
}

func TestJoinsHashTheirRecordsOnlyAfterTheUpgrade(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newUpgradeKit(t, 0, 0, 3)
		d, _, _, err := k.Node(0).Declare(k.ctx(), state.Declaration{Keyspace: "gated", Name: "j", Kind: state.KindMap,
			KeyType: keygroup.String, UserKeyType: keygroup.Bytes, ValueType: keygroup.Bytes})
		if err != nil {
			t.Fatal(err)
		}
		record := joinfmt.Record{Value: []byte("v")}
		join := func(op state.Op, key string) state.Mutation {
			return state.Mutation{State: d.ID, Op: op, Key: []byte(key), Value: make([]byte, 16), Elements: [][]byte{record.Append(nil)}}
		}
		hashed := func(key string) bool {
			page := k.read(state.Query{State: d.ID, Kind: state.QueryPage, Key: []byte(key)})
			return bytes.HasPrefix(page.Entries[0].UserKey, record.HashedPrefix())
		}
		if k.mustWrite(join(state.OpJoin, "before")); hashed("before") {
			t.Error("version 3 has stored a hashed key")
		}
		checked := func() error {
			res := k.write(join(state.OpJoinHashed, "checked"))
			if res.Err != nil {
				k.seq-- // it never reached the log, so the next request must not wait for it
			}
			return res.Failure()
		}
		k.refuses("needs cluster version 4", checked)
		k.restartWith(2, 0)
		k.Eventually("the upgrade is finalized", func() error { return k.finalize() })
		k.Eventually("the leader knows it", checked)
		k.seq++
		req := k.request(k.seq, join(state.OpJoin, "after"))
		for _, i := range k.Running() {
			k.submit(i, req) // only the leader takes it
		}
		if !hashed("after") || req.Mutations[0].Op != state.OpJoin {
			t.Errorf("hashed: %v; the caller's request has operation %d", hashed("after"), req.Mutations[0].Op)
		}
	})
}

func TestAccumulatorImportWaitsForTheUpgrade(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newUpgradeKit(t, 0, 0, 2)
		d, _, _, err := k.Node(0).Declare(k.ctx(), state.Declaration{Keyspace: "gated", Name: "sum", Kind: state.KindReducing,
			KeyType: keygroup.String, ValueType: keygroup.Int64, Function: "sum"})
		if err != nil {
			t.Fatal(err)
		}
		k.refuses("keelctl cluster upgrade finalize", func() error {
			res := k.write(state.Mutation{State: d.ID, Op: state.OpMergeAccumulator, Key: []byte("k"), Value: make([]byte, 16)})
			return res.Failure()
		})
	})
}

func TestJoinsRefreshTheirRecordsOnlyAfterTheUpgrade(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newUpgradeKit(t, 0, 0, 4)
		d, _, rev, err := k.Node(0).Declare(k.ctx(), state.Declaration{Keyspace: "gated", Name: "j",
			Kind: state.KindMap, KeyType: keygroup.String, UserKeyType: keygroup.Bytes, ValueType: keygroup.Bytes,
			TTL: state.TTL{Ms: 60, EventTime: true, RefreshOnRead: true}})
		if err != nil {
			t.Fatal(err)
		}
		k.rev = rev
		now := uint64(1)
		join := func(key string, side joinfmt.Flags) (matched bool) {
			ticket := binary.BigEndian.AppendUint64(make([]byte, 8), now)
			k.mustWrite(state.Mutation{State: d.ID, Op: state.OpWatermark, Timestamp: now})
			k.mustWrite(state.Mutation{State: d.ID, Op: state.OpJoin, Key: []byte(key), Value: ticket,
				Elements: [][]byte{joinfmt.Record{Flags: side, Value: []byte("v")}.Append(nil)}})
			now += 25
			page := state.Query{State: d.ID, Kind: state.QueryGet, Key: []byte(key),
				UserKey: joinfmt.PageKey(ticket, 0)}
			return len(k.read(page).Value) > 0
		}
		pairs := func(key string) (n int) {
			join(key, 0)
			for range 4 {
				if join(key, joinfmt.Right) {
					n++
				}
			}
			return n
		}
		if n := pairs("before"); n != 2 {
			t.Errorf("%d pairs at version 4", n)
		}
		k.restartWith(2, 0)
		k.Eventually("the upgrade is finalized", func() error { return k.finalize() })
		for _, i := range k.Running() {
			eventually(t, "each node knows it", func() bool {
				st, err := k.Node(i).UpgradeStatus(k.ctx())
				return err == nil && st.Version >= 5
			})
		}
		if n := pairs("after"); n != 4 {
			t.Errorf("%d pairs at version 5", n)
		}
		// The node applies the entries of both versions again, and must come to the same result as the others.
		k.restartWith(1, 0)
		k.checkHashes()
	})
}
