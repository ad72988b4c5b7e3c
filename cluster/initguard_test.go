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
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// initIsRefused repeats an init, as keelctl does, until the answer has a text.
func (m *members) initIsRefused(node int, spec cluster.FoundSpec, text string) {
	m.t.Helper()
	m.Eventually("the init says "+text, func() error {
		reply, err := m.Node(node).Init(initCtx(m.t, 2*time.Second), spec)
		if id := m.Node(node).Identity().Cluster; id != "" {
			m.t.Fatalf("the empty node now belongs to cluster %s: %+v, %v", id, reply, err)
		}
		if said := fmt.Sprint(reply, err); !strings.Contains(said, text) {
			return errors.New(said)
		}
		return nil
	})
}

func TestRepeatedInitOnALostDiskChangesNothing(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{}), 2}
		m.putAll(1)
		m.emptyDisk(0)
		m.initIsRefused(0, m.Spec(), "node replace n1")

		m.Stop(1)
		m.Stop(2)
		m.initIsRefused(0, m.Spec(), "a majority of the listed nodes must confirm")
		m.Start(1)
		m.initIsRefused(0, m.Spec(), "node replace n1")
		m.Start(2)
		m.change(meta.OperationReplace, 0)

		m.emptyDisk(1)
		m.initIsRefused(1, m.Spec(), "node replace n2")
		m.wantAll(1)
	})
}

func TestFirstInitOfAGrownClusterIsRefusedThroughGossip(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Nodes: 1, Gossip: true}), 0}
		first := m.Spec()
		m.change(meta.OperationAdd, m.Add(""))
		m.emptyDisk(0)
		m.initIsRefused(0, first, "node replace n1")
	})
}

func TestFirstInitOfAGrownClusterIsRefusedWithoutGossip(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Nodes: 1}), 0}
		first := m.Spec()
		m.change(meta.OperationAdd, m.Add(""))
		m.emptyDisk(0)
		eventually(t, "the other node has called", m.Node(0).CalledByMember)
		m.initIsRefused(0, first, "node replace n1")
	})
}

func TestUnfinishedInitDoesNotPassForAnEmptyCluster(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newKit(t, testcluster.Options{Unfounded: true})
		k.Stop(2)
		k.Eventually("the initialization has begun", func() error {
			if reply, err := k.Node(0).Init(initCtx(t, time.Second), k.Spec()); err != nil || reply.Operation == "" {
				return fmt.Errorf("%+v, %w", reply, err)
			}
			return nil
		})
		_, _, listing := k.Node(0).States(k.ctx(), "")
		_, _, _, session := k.Node(0).OpenSession(k.ctx(), time.Minute)
		_, nonKeyed := k.Node(0).NonKeyed()
		for _, err := range []error{listing, session, nonKeyed} {
			if !errors.Is(err, base.ErrNotReady) {
				t.Errorf("a client's call ends with %v", err)
			}
		}
	})
}

func TestAcceptDataLossDoesNotCountRemovedNodes(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Nodes: 5}), 0}
		m.awaitStatus("")
		m.change(meta.OperationRemove, 4)
		m.change(meta.OperationRemove, 3)
		m.Eventually("the removed nodes are forgotten", func() error {
			if peers, err := os.ReadFile(filepath.Join(m.Dir(0), "PEERS")); err != nil || strings.Contains(string(peers), "n4") {
				return fmt.Errorf("%s, %w", peers, err)
			}
			return nil
		})
		m.Stop(0)
		if err := cluster.AcceptDataLoss(m.Dir(0), time.Now(), "n2", "n3"); err == nil || !strings.Contains(err.Error(), "of the 3 nodes") {
			t.Fatalf("one survivor of three: %v", err)
		}
		m.noError(cluster.AcceptDataLoss(m.Dir(0), time.Now(), "n3", "n4", "n5"))
	})
}
