package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/console"
)

// leaderless names the groups without a leader, and the way out if their majority is gone.
func (s *Survey) leaderless() (out []string, lostQuorum string) {
	reported := s.Reported()
	leads := func(g replica.GroupStatus) bool { return g.State == "leader" }
	var stopped []string
	var lost []base.NodeID
	for _, g := range s.Groups() {
		if slices.ContainsFunc(slices.Collect(maps.Values(reported[g.ID])), leads) {
			continue
		}
		if g.ID == base.SystemGroup {
			out = append(out,
				"the system group has no leader that can be reached, so no client can start and no operation can run")
		} else {
			out = append(out, fmt.Sprintf("shard %s has no leader that can be reached", g.ID))
		}
		if gone, voters := s.goneVoters(g, reported[g.ID]); voters > 0 && 2*(voters-len(gone)) <= voters {
			stopped, lost = append(stopped, g.ID.String()), append(lost, gone...)
		}
	}
	if len(stopped) == 0 {
		return out, ""
	}
	slices.Sort(lost)
	lost = slices.Compact(lost)
	lostQuorum = fmt.Sprintf("there is no quorum in %s; start the nodes %v on their data directories, or, if those "+
		"are lost for good, stop these nodes and run: %s",
		console.ShortList(stopped), lost, rescale.RecoverCommand(lost))
	return append(out, lostQuorum), lostQuorum
}

// goneVoters returns the voters of a group that are unreachable or damaged, and the number of all.
func (s *Survey) goneVoters(g Group, reported map[base.NodeID]replica.GroupStatus) (gone []base.NodeID, voters int) {
	for _, r := range g.Replicas {
		if !r.Voter {
			continue
		}
		if voters++; s.Unreachable[r.Node] != "" || reported[r.Node].Damage != "" {
			gone = append(gone, r.Node)
		}
	}
	return gone, voters
}

// rollbackProblems says that the cluster is being rolled back, and what holds that
// up: writes may be refused meanwhile.
func (s *Survey) rollbackProblems() []string {
	r := s.View.RunningRollback()
	if r == nil {
		return nil
	}
	out := []string{fmt.Sprintf("operation %d is rolling the cluster back to checkpoint %d, in the phase %s", r.ID,
		r.Checkpoint, r.Phase)}
	for _, shard := range s.View.RollbackShards(r.ID) {
		if shard.Problem != "" {
			out = append(out, fmt.Sprintf("shard %s waits with the rollback: %s", shard.Group, shard.Problem))
		}
	}
	return out
}

func (s *Survey) nodeProblems(lostQuorum bool) []string {
	var out []string
	for _, node := range s.View.Nodes() {
		if why, gone := s.Unreachable[node.ID]; gone {
			text := fmt.Sprintf("node %s cannot be reached: %s", node.ID, why)
			if lostQuorum { // node replace needs a quorum
				text, _, _ = strings.Cut(text, "; start it")
			} else if node.DiskID == "" && s.View.FoundingUnderWay() { // nothing can be replaced yet
				text += "; start it, or repeat keelctl cluster init with its --raft-addr"
			} else if !strings.Contains(why, "keelctl") {
				text += fmt.Sprintf("; start it, or, if its disk is lost, start it empty and run: keelctl node "+
					"replace %s", node.ID)
			}
			out = append(out, text)
		}
	}
	for _, ns := range s.Nodes {
		if !ns.Ready {
			out = append(out, fmt.Sprintf("node %s is not ready: %s", ns.ID, ns.NotReadyReason))
		}
		for _, g := range ns.Groups {
			if g.Damage != "" {
				out = append(out, fmt.Sprintf("replica %s of %s is damaged: %s", g.Replica, g.Group, g.Damage))
			} else if g.DamageFound {
				out = append(out, fmt.Sprintf("replica %s of %s: a scrub found damage, the log of the node says "+
					"which; it is rebuilt as soon as the other replicas are a quorum", g.Replica, g.Group))
			}
		}
	}
	return out
}

// missingVoters names the replicas that should vote and do not yet: while one is
// rebuilt, its group survives no further loss, so the cluster is not healthy.
func (s *Survey) missingVoters() []string {
	shouldVote := map[base.ReplicaID]map[base.GroupID]bool{}
	for _, sh := range s.Shards() {
		for _, r := range sh.Replicas {
			if shouldVote[r.ID] == nil {
				shouldVote[r.ID] = map[base.GroupID]bool{}
			}
			shouldVote[r.ID][sh.ID] = r.Voter
		}
	}
	var out []string
	for _, ns := range s.Nodes {
		for _, g := range ns.Groups {
			if !g.Voter && g.Damage == "" && shouldVote[g.Replica][g.Group] {
				out = append(out,
					fmt.Sprintf("replica %s of %s is no voter yet: it is being rebuilt", g.Replica, g.Group))
			}
		}
	}
	return out
}

// missingSystemVoters reports a lack of voters that unreachable nodes do not explain.
func (s *Survey) missingSystemVoters() []string {
	votes := func(g replica.GroupStatus) bool { return g.Group == base.SystemGroup && g.Voter }
	voters := 0
	for _, ns := range s.Nodes {
		if slices.ContainsFunc(ns.Groups, votes) {
			voters++
		}
	}
	if want := system.VoterCount(s.View) - len(s.Unreachable); voters < want {
		return []string{fmt.Sprintf("the system group has %d voters that can be reached, not %d: one is being rebuilt "+
			"or waits for its vote", voters, want)}
	}
	return nil
}

// bootProblems names the nodes whose old copies some peer would still accept, and
// those that are down because they were refused.
func (s *Survey) bootProblems() []string {
	var out []string
	nodes := slices.DeleteFunc(slices.Clone(s.Nodes), func(n Node) bool { return n.Boots == nil })
	for _, a := range nodes {
		for _, b := range nodes {
			if a.ID != b.ID && a.Boots.Noted[b.ID] != b.Boots.Boot {
				out = append(out, fmt.Sprintf("the latest start of node %s is not yet recorded by node %s", b.ID, a.ID))
			}
		}
	}
	for _, down := range slices.Sorted(maps.Keys(s.Unreachable)) {
		if slices.ContainsFunc(nodes, func(n Node) bool { return slices.Contains(n.Boots.Stale, down) }) {
			out = append(out, fmt.Sprintf("node %s was refused because its data directory is an old copy or a clone; "+
				"start it on its current directory, or run: keelctl node rejoin %s", down, down))
		}
	}
	return out
}
