package rescale

import (
	"fmt"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// Verb is what a node is asked to do (docs/formats/rescale.md).
type Verb string

// The verbs for the leader of a shard.
const (
	// VerbMembers brings the Raft configuration to the shard's record.
	VerbMembers Verb = "members"
	// VerbLead transfers the leadership to the preferred leader.
	VerbLead Verb = "lead"
	// VerbConfirm has a quorum confirm the leadership.
	VerbConfirm Verb = "confirm"
	VerbSplit   Verb = "split"
	VerbFreeze  Verb = "freeze"
	VerbThaw    Verb = "thaw"
	VerbAbsorb  Verb = "absorb"
)

// The verbs for each replica.
const (
	// VerbWarm flushes and hashes the files ahead of a split.
	VerbWarm Verb = "warm"
	// VerbUnite builds the merged store ahead of a merge.
	VerbUnite Verb = "unite"
	// VerbExport waits for the freeze and stores the right shard durably.
	VerbExport Verb = "export"
	// VerbReach calls Spec.Node.
	VerbReach Verb = "reach"
)

// The verbs for the leader of the system group.
const (
	VerbSurvey Verb = "survey"
	VerbAdmit  Verb = "admit"
	// VerbJoined fails until the node has caught up, and VerbLeft while it votes.
	VerbJoined Verb = "joined"
	VerbLeft   Verb = "left"
	// VerbVoters fails until the system group has the voters that it should have.
	VerbVoters Verb = "voters"
)

// Request is one call of a step.
type Request struct {
	Verb  Verb         `json:"verb"`
	Group base.GroupID `json:"group"`
	// Node is whom to ask; empty for the leader of Group.
	Node      base.NodeID      `json:"node,omitempty"`
	Operation uint64           `json:"operation"`
	Spec      meta.RescaleSpec `json:"spec"`
	// End is where the range of Spec.Right ends (VerbAbsorb).
	End int `json:"end,omitempty"`
	// Thaws counts the earlier attempts of a merge. Each doubles the time for a freeze.
	Thaws uint `json:"thaws,omitempty"`
	// Halvings is how many times the shards of a merge should halve the rate of their writes for now.
	Halvings int `json:"halvings,omitempty"`
}

// Reply is the answer to a Request.
type Reply struct {
	// Err is why the request is not done. It may have taken effect all the same.
	Err  error       `json:"-"`
	From base.NodeID `json:"from"`
	// Working says that the files for the request are being prepared in the background.
	Working bool `json:"working,omitempty"`
	// Behind says that the merged store is built, but that a freeze would take too long now (VerbUnite).
	Behind bool `json:"behind,omitempty"`
	// Index is that of the entry of VerbSplit.
	Index uint64 `json:"index,omitempty"`
	// ClockMs is the leader's clock (VerbConfirm).
	ClockMs uint64 `json:"clockMs,omitempty"`
	// Record is the revision of the shard's record that VerbMembers has acted on. Voters
	// are committed, and Current are the members close to the end of the log.
	Record  base.Revision    `json:"record,omitempty"`
	Voters  []base.ReplicaID `json:"voters,omitempty"`
	Current []base.ReplicaID `json:"current,omitempty"`
	// Silent are the members that did not answer the leader.
	Silent []base.ReplicaID `json:"silent,omitempty"`
	// Reached answers VerbReach.
	Reached bool `json:"reached,omitempty"`
	// Facts answers VerbSurvey. It also comes with a failed VerbMembers, if the nodes can be surveyed.
	Facts *Facts `json:"-"`
}

// Facts is what the nodes say about themselves. Plans depend on it; safety does not.
type Facts struct {
	Up     map[base.NodeID]bool
	Shards map[base.GroupID]ShardFacts
}

// ShardFacts is what the replicas of a shard say.
type ShardFacts struct {
	Bytes uint64
	// Ops is mutations and reads per second.
	Ops float64
	// Settling says that Bytes still reflects an earlier range.
	Settling bool
	// ClockAhead is how far the shard's clock is ahead of its nodes' clocks.
	ClockAhead time.Duration
	// Voting are the nodes whose replica runs and votes.
	Voting []base.NodeID
}

// Requests returns the calls of an operation's present step. They may run in parallel.
func Requests(v *meta.View, op *meta.Rescale) []Request {
	spec := op.RescaleSpec
	spec.Moves, spec.Suspended = nil, nil
	var out []Request
	ask := func(verb Verb, group base.GroupID, node base.NodeID) {
		out = append(out, Request{Verb: verb, Group: group, Node: node, Operation: op.ID, Spec: spec})
	}
	askAll := func(verb Verb) {
		for _, r := range v.Shard(op.Left).Replicas {
			ask(verb, op.Left, r.Node)
		}
	}
	switch op.Phase {
	case meta.PhaseAdmit:
		ask(VerbAdmit, base.SystemGroup, "")
	case meta.PhaseJoin:
		ask(VerbJoined, base.SystemGroup, "")
	case meta.PhaseLeave:
		ask(VerbLeft, base.SystemGroup, "")
	case meta.PhaseVoters:
		ask(VerbVoters, base.SystemGroup, "")
	case meta.PhaseMove:
		switch {
		case op.Moving && op.Moves[op.Next].LeaderOnly:
			ask(VerbLead, op.Moves[op.Next].Shard, "")
		case op.Moving:
			ask(VerbMembers, op.Moves[op.Next].Shard, "")
		case !replans(op.Kind) || op.Aborted != "":
		case op.Next == len(op.Moves):
			ask(VerbSurvey, base.SystemGroup, "")
			for _, m := range op.Suspended {
				ask(VerbConfirm, m.Shard, "")
			}
		case v.Shard(op.Moves[op.Next].Shard) != nil: // a shard without a quorum must not hold up the others
			ask(VerbConfirm, op.Moves[op.Next].Shard, "")
		}
	case meta.PhasePrepare, meta.PhaseCheckpoint:
		ask(VerbConfirm, op.Left, "")
		if op.Kind == meta.OperationSplit {
			askAll(VerbWarm)
		} else {
			ask(VerbConfirm, op.Right, "")
			askAll(VerbUnite)
		}
	case meta.PhaseSplit:
		ask(VerbSplit, op.Left, "")
	case meta.PhaseStart:
		ask(VerbConfirm, op.Right, "")
	case meta.PhaseFreeze:
		ask(VerbFreeze, op.Right, "")
		askAll(VerbExport)
	case meta.PhaseThaw:
		ask(VerbThaw, op.Right, "")
	case meta.PhaseAbsorb:
		ask(VerbAbsorb, op.Left, "")
		out[0].End = v.Shard(op.Right).Hi
	}
	return out
}

// unfinished describes the first reply that is not a success, or returns "".
func unfinished(replies []Reply) string {
	for _, r := range replies {
		switch {
		case r.Err != nil && r.From == "":
			return r.Err.Error()
		case r.Err != nil:
			return fmt.Sprintf("node %s: %v", r.From, r.Err)
		case r.Working && r.Behind:
			return fmt.Sprintf("node %s is catching up with the writes, which the merge slows down", r.From)
		case r.Working:
			return fmt.Sprintf("node %s is preparing its files", r.From)
		}
	}
	return ""
}
