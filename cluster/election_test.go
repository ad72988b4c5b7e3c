package cluster_test

import (
	"errors"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

func TestVoterThatMissedAMembershipChangeElectsTheNewMember(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(m *members){
		"move": func(m *members) {
			m.reshape(cluster.RescaleRequest{Kind: meta.OperationMove, Shard: 1, From: "n1", Node: "n4"})
		},
		"removal, which changes the system group too": func(m *members) {
			m.reshape(nodeChange(meta.OperationRemove, 0))
			m.Stop(0)
		},
	} {
		simulatedRun(t, name, func(t *testing.T) {
			m := &members{newKit(t, testcluster.Options{}), 1}
			m.putKey("k", 1)
			m.Stop(2)
			m.reshape(nodeChange(meta.OperationAdd, m.Add("")))
			change(m)
			m.putKey("k", 2)
			m.Stop(1)
			m.Start(2)
			m.via = 3
			m.Leader(base.SystemGroup)
			if got := m.valueOf("k"); got != 2 {
				t.Fatalf("the value is %d", got)
			}
			m.putKey("k", 3)
		})
	}
}

func TestUncommittedDemotionDoesNotBlockTheElection(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Nodes: 4, Replication: 4}), 0}
		m.putKey("k", 1)
		var leader int
		m.Eventually("only the demoted replica has its demotion", func() error {
			m.Net.HealAll()
			m.awaitStatus("")
			leader = m.Leader(1)
			demoted, name := (leader+1)%4, func(i int) string { return string(testcluster.ID((leader + i) % 4)) }
			m.Net.Isolate(name(0), name(2), name(3))
			m.Node(leader).Demote(1, testcluster.ID(demoted))
			var has bool
			m.Eventually("the entry arrives or the leader steps down", func() error {
				if has = !m.groupsOn(demoted)[1].Voter; !has && m.Node(leader).Leads(1) {
					return errors.New("neither")
				}
				return nil
			})
			if !has {
				return errors.New("the leader stepped down first")
			}
			return nil
		})
		m.Stop(leader)
		m.via = (leader + 1) % 4
		m.putKey("k", 2)
	})
}
