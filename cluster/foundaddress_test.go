package cluster_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

func withAddress(spec cluster.FoundSpec, node int, addr string) cluster.FoundSpec {
	spec.Nodes = slices.Clone(spec.Nodes)
	spec.Nodes[node].RaftAddr = addr
	return spec
}

// Without gossip, only the init tells the founder where the other nodes are.
func TestRepeatedInitCorrectsAnAddress(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newKit(t, testcluster.Options{Unfounded: true})
		mistyped := withAddress(k.Spec(), 2, "n3:9")
		for _, wrong := range []cluster.FoundSpec{mistyped, withAddress(k.Spec(), 2, "n3:8"), mistyped} {
			k.Eventually("the init says where it looks for the node", func() error {
				reply, err := k.Node(0).Init(initCtx(t, 2*time.Second), wrong)
				if err == nil && (!strings.Contains(reply.Problem, "n3 at "+wrong.Nodes[2].RaftAddr) ||
					!strings.Contains(reply.Problem, "repeat the init")) {
					err = errors.New(reply.Problem)
				}
				return err
			})
		}
		status, err := k.Node(0).Status(k.ctx())
		if err != nil {
			t.Fatal(err)
		}
		if all := strings.Join(status.Problems, "\n"); strings.Contains(all, "node replace") ||
			!strings.Contains(all, "repeat keelctl cluster init") {
			t.Errorf("advice: %s", all)
		}

		refused := func(spec cluster.FoundSpec, remedy string) {
			t.Helper()
			_, err := k.Node(0).Init(initCtx(t, testcluster.Wait), spec)
			if !errors.Is(err, base.ErrAlreadyFounded) || !strings.Contains(err.Error(), remedy) {
				t.Errorf("%+v: %v", spec, err)
			}
		}
		refused(withAddress(k.Spec(), 1, "n2:9"), "empty data directories") // n2 has answered
		more := k.Spec()
		more.Shards = 7
		refused(more, "not 7")
		top, err := k.Node(0).Topology(k.ctx(), 0)
		if err != nil {
			t.Fatal(err)
		}
		if top.Nodes[2].RaftAddr != "n3:9" {
			t.Errorf("a refused init changed the address to %s", top.Nodes[2].RaftAddr)
		}

		k.Restart(0)
		k.Found()
		for _, again := range []cluster.FoundSpec{k.Spec(), mistyped} {
			if reply, err := k.Node(1).Init(initCtx(t, testcluster.Wait), again); err != nil || reply.Phase != "done" {
				t.Errorf("%+v again: %+v, %v", again, reply, err)
			}
		}
		refused(withAddress(k.Spec(), 2, "n3:8"), "keelctl node add")
		k.Restart(0)
		k.WaitReady()
		k.declare()
		k.mustWrite(k.put("k", "v"))
		k.checkHashes()
	})
}

func TestRepeatedRestoreCorrectsAnAddress(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k, keys, want, c := checkpointed(t)
		next := k.sharing(testcluster.Options{Nodes: 3, Shards: 2, KeyGroups: 12})
		mistyped := withAddress(next.restoreSpec(c.URI), 2, "n3:9")
		next.Eventually("the init says where it looks for the node", func() error {
			reply, err := next.Node(0).Init(initCtx(t, 2*time.Second), mistyped)
			if err == nil && !strings.Contains(reply.Problem, "n3 at n3:9") {
				err = errors.New(reply.Problem)
			}
			return err
		})
		next.Restart(0) // the founder resumes with the list that it began with
		if got := next.restored(c.URI).contents(keys); !slices.Equal(got, want) {
			t.Errorf("restored\n%q\nwant\n%q", got, want)
		}
		next.Restart(0)
		next.WaitReady()
		if got := newRouter(next).top.Nodes[2].RaftAddr; got != next.Spec().Nodes[2].RaftAddr {
			t.Errorf("after a restart, n3 is at %s", got)
		}
	})
}
