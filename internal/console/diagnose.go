package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// NoCluster is the overview of a node that cannot show a cluster.
func NoCluster(node, cause string) *Overview {
	return &Overview{AnsweredBy: node, Health: Unavailable, Problems: []Problem{{Critical: true,
		Title: "This node cannot show the cluster", Cause: cause, Remedy: "If this lasts, read its log and open the console of another node."}}}
}

// Uninitialized is the overview of an empty node. members holds ID=RAFT-ADDRESS for the
// empty nodes that it knows, its own first.
func Uninitialized(node string, members []string) *Overview {
	return &Overview{AnsweredBy: node, Health: NotInitialized, Problems: []Problem{
		{Title: "Start a new cluster", Cause: "this node does not belong to a cluster yet",
			Remedy:  "Check that the list has all your nodes, then run:",
			Command: "keelctl cluster init --nodes " + strings.Join(slices.Sorted(slices.Values(members)), ",")},
		{Title: "Or join an existing cluster", Cause: "a node does not join by itself",
			Remedy: "Run this against a member. If this node has lost its disk, use node replace instead.", Command: "keelctl node add " + members[0]},
	}}
}

// Diagnose adds the problems that follow from the rest of the overview, and sets Health.
func (o *Overview) Diagnose() {
	o.Problems = slices.Concat(o.byCause(leaderless), o.nodeProblems(), o.byCause(weakReplicas), o.Problems, o.taskProblems())
	switch {
	case slices.ContainsFunc(o.Problems, func(p Problem) bool { return p.Critical }):
		o.Health = Unavailable
	case len(o.Problems) > 0:
		o.Health = Degraded
	default:
		o.Health = Healthy
	}
}

// byCause reports each problem once, with the groups that have it at the end of its title.
func (o *Overview) byCause(find func(Group) []Problem) []Problem {
	var out []Problem
	groups := map[Problem][]string{}
	for _, g := range o.Groups {
		for _, p := range find(g) {
			if groups[p] == nil {
				out = append(out, p)
			}
			groups[p] = append(groups[p], g.Name)
		}
	}
	for i, p := range out {
		out[i].Title += ": " + shortList(groups[p])
	}
	return out
}

func shortList(names []string) string {
	const most = 8
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

func leaderless(g Group) []Problem {
	if g.Leader != "" {
		return nil
	}
	var absent []string
	voters := 0
	for _, r := range g.Replicas {
		if r.Voter {
			voters++
			if !r.Votes {
				absent = append(absent, fmt.Sprintf("%s (%s)", r.Node, r.State))
			}
		}
	}
	slices.Sort(absent)
	have, need := voters-len(absent), voters/2+1
	if have >= need || len(absent) == 0 {
		return []Problem{{Critical: true, Title: "No leader", Cause: "enough voters answer, but none of them has won an election yet",
			Remedy: "An election takes seconds. If this lasts, check the disks and the network between the nodes."}}
	}
	return []Problem{{Critical: true, Title: "No quorum",
		Cause:  fmt.Sprintf("this node sees %d of %d voters, and a quorum is %d. Missing: %s", have, voters, need, strings.Join(absent, ", ")),
		Remedy: "Start the missing nodes on their data directories. If they are running, this node may be the one that is cut off."}}
}

func weakReplicas(g Group) (out []Problem) {
	for _, r := range g.Replicas {
		switch {
		case r.Damage != "":
			out = append(out, Problem{Title: "Damaged replica on " + r.Node, Cause: r.Damage,
				Remedy: "It is rebuilt once the other replicas form a quorum. Check the disk."})
		case r.Voter && !r.Votes && r.State != ReplicaUnreachable:
			out = append(out, Problem{Title: "Missing voter on " + r.Node, Cause: "the replica is starting or being rebuilt",
				Remedy: "Stop no other node until it has caught up."})
		}
	}
	return out
}

func (o *Overview) nodeProblems() (out []Problem) {
	for _, n := range o.Nodes {
		switch {
		case n.Unreachable != "":
			out = append(out, Problem{Title: "Node " + n.ID + " is unreachable", Cause: n.Unreachable,
				Remedy: "Start it or check the network. If its disk is lost, start it empty and run:", Command: "keelctl node replace " + n.ID})
		case n.NotReady != "":
			out = append(out, Problem{Title: "Node " + n.ID + " is not ready", Cause: n.NotReady})
		}
	}
	return out
}

func (o *Overview) taskProblems() (out []Problem) {
	for _, op := range o.Operations {
		if op.Running && op.Error != "" {
			out = append(out, Problem{Title: fmt.Sprintf("Operation %d (%s) is waiting", op.ID, op.Kind), Cause: op.Error})
		}
	}
	i := slices.IndexFunc(o.Checkpoints, func(c Checkpoint) bool { return c.EndedMs != 0 })
	if i >= 0 && o.Checkpoints[i].Phase == "failed" {
		c := o.Checkpoints[i]
		out = append(out, Problem{Title: fmt.Sprintf("Checkpoint %d failed", c.Number), Cause: cmp.Or(c.Error, "no cause was recorded"),
			Remedy: "Fix the cause, then take a new one:", Command: "keelctl checkpoint create"})
	}
	return out
}
