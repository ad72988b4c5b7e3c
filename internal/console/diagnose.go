package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/internal/base/shell"
)

// NoCluster is the overview of a node that cannot show a cluster.
func NoCluster(node, cause string) *Overview {
	return &Overview{AnsweredBy: node, Health: Unavailable, Problems: []Problem{{Critical: true,
		Title: "This node cannot show the cluster", Cause: cause, Remedy: "If this lasts, read its log and open the console of another node."}}}
}

// Uninitialized is the overview of an empty node. members holds ID=RAFT-ADDRESS for the
// empty nodes that it knows, its own first.
func Uninitialized(node, endpoint string, members []string) *Overview {
	return &Overview{AnsweredBy: node, Health: NotInitialized, Problems: []Problem{
		{Title: "Start a new cluster", Cause: "this node does not belong to a cluster yet",
			Remedy:  "Check that the list has all your nodes, then run:",
			Command: "keelctl cluster init --nodes " + shellWord(strings.Join(slices.Sorted(slices.Values(members)), ",")) + " --endpoints " + shellWord(endpoint)},
		{Title: "Or join an existing cluster", Cause: "a node does not join by itself",
			Remedy: "If this node was a member and lost its disk, use keelctl node replace. Otherwise, run against a member:", Command: "keelctl node add " + shellWord(members[0])},
	}}
}

var shellWord = shell.Word

// Diagnose adds the problems that follow from the rest of the overview, and sets Health.
func (o *Overview) Diagnose() {
	lost := o.lostNodes()
	o.Problems = slices.Concat(byCause(o.Groups, func(g Group) []Problem { return leaderless(g, lost) }),
		byCause(o.Nodes, func(n Node) []Problem { return nodeProblems(n, lost) }), byCause(o.Groups, weakReplicas), o.failedCheckpoint(), o.Problems)
	switch {
	case slices.ContainsFunc(o.Problems, func(p Problem) bool { return p.Critical }):
		o.Health = Unavailable
	case slices.ContainsFunc(o.Problems, func(p Problem) bool { return !p.Warning }):
		o.Health = Degraded
	default:
		o.Health = Healthy
	}
}

func (g Group) name() string { return g.Name }
func (n Node) name() string  { return n.ID }

// byCause reports each problem once, with those that have it at the end of its title.
func byCause[T interface{ name() string }](all []T, find func(T) []Problem) []Problem {
	var out []Problem
	names := map[Problem][]string{}
	for _, one := range all {
		for _, p := range find(one) {
			if names[p] == nil {
				out = append(out, p)
			}
			names[p] = append(names[p], one.name())
		}
	}
	for i, p := range out {
		out[i].Title += ": " + ShortList(names[p])
	}
	return out
}

// ShortList joins the first few names and counts the rest.
func ShortList(names []string) string {
	const most = 8
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// goneVoters returns the unreachable and damaged voters of a group that they leave without a quorum.
func goneVoters(g Group) (gone []string) {
	voters := 0
	for _, r := range g.Replicas {
		if !r.Voter {
			continue
		}
		if voters++; r.State == ReplicaUnreachable || r.Damage != "" && !r.Votes {
			gone = append(gone, r.Node)
		}
	}
	if g.Leader != "" || 2*(voters-len(gone)) > voters {
		return nil
	}
	return gone
}

// lostNodes are the nodes that a recovery would have to give up.
func (o *Overview) lostNodes() (lost []string) {
	for _, g := range o.Groups {
		lost = append(lost, goneVoters(g)...)
	}
	slices.Sort(lost)
	return slices.Compact(lost)
}

func leaderless(g Group, lost []string) []Problem {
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
	remedy, command := "All of these nodes answer. A new shard starts within seconds; if this lasts, read their logs.", ""
	if slices.ContainsFunc(g.Replicas, func(r Replica) bool { return r.State == ReplicaUnreachable }) {
		remedy = "Start the missing nodes on their data directories. If they are running, this node may be the one that is cut off."
	}
	if len(goneVoters(g)) > 0 {
		remedy = "Start the missing nodes on their data directories. If they are running, this node may be the one that is cut off. " +
			"If their data is lost for good, stop them and see what a recovery would do:"
		command = "keelctl cluster recover --lost " + shellWord(strings.Join(lost, ",")) + " --dry-run"
	}
	return []Problem{{Critical: true, Title: "No quorum",
		Cause:  fmt.Sprintf("this node sees %d of %d voters, and a quorum is %d. Missing: %s", have, voters, need, strings.Join(absent, ", ")),
		Remedy: remedy, Command: command}}
}

func weakReplicas(g Group) (out []Problem) {
	for _, r := range g.Replicas {
		switch {
		case r.Damage != "":
			out = append(out, Problem{Title: "Damaged replica on " + r.Node, Cause: r.Damage,
				Remedy: "It is rebuilt once the other replicas form a quorum. Check the disk."})
		case g.Leader != "" && r.Voter && !r.Votes && r.State != ReplicaUnreachable:
			out = append(out, Problem{Title: "Missing voter on " + r.Node, Cause: "the replica is starting or being rebuilt",
				Remedy: "Stop no other node until it has caught up."})
		}
	}
	return out
}

func nodeProblems(n Node, lost []string) []Problem {
	switch {
	case n.Unreachable != "" && slices.Contains(lost, n.ID): // it cannot be replaced without a quorum
		return []Problem{{Title: "Node unreachable", Cause: n.Unreachable, Remedy: "Start it or check the network."}}
	case n.Unreachable != "":
		return []Problem{{Title: "Node unreachable", Cause: n.Unreachable, Command: "keelctl node replace " + shellWord(n.ID),
			Remedy: "Start it or check the network. If its disk is lost and the others have a quorum, start it empty and run:"}}
	case n.NotReady != "":
		return []Problem{{Title: "Not ready", Cause: n.NotReady}}
	}
	return nil
}

func (o *Overview) failedCheckpoint() (out []Problem) {
	i := slices.IndexFunc(o.Checkpoints, func(c Checkpoint) bool { return c.EndedMs != 0 && !c.Cancelled })
	if i >= 0 && o.Checkpoints[i].Phase == "failed" {
		c := o.Checkpoints[i]
		out = append(out, Problem{Title: fmt.Sprintf("Checkpoint %d failed", c.Number), Cause: cmp.Or(c.Error, "no cause was recorded"),
			Remedy: "Fix the cause, then take a new one:", Command: "keelctl checkpoint create"})
	}
	return out
}
