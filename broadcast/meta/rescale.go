package meta

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

// The kinds of rescale operations (docs/formats/rescale.md). They need VersionRescale.
const (
	OperationAdd       = "node-add"
	OperationReplace   = "node-replace"
	OperationDrain     = "node-drain"
	OperationUndrain   = "node-undrain"
	OperationRemove    = "node-remove"
	OperationSplit     = "split"
	OperationMerge     = "merge"
	OperationMove      = "move"
	OperationRebalance = "rebalance"
	// OperationReplication changes the number of replicas. It needs Version4.
	OperationReplication = "set-replication"
)

// The phases of rescale operations.
const (
	// PhaseAdmit binds a node's disk to the cluster; PhaseJoin waits until it has caught up.
	PhaseAdmit = "admit"
	PhaseJoin  = "join"
	// PhaseMove carries out RescaleSpec.Moves.
	PhaseMove = "move"
	// PhaseLeave waits until a drained node no longer votes in the system group.
	PhaseLeave = "leave"
	// PhaseVoters waits until the system group has the voters that the replication asks for.
	PhaseVoters = "voters"
	// PhasePrepare does the slow work of a split or merge while the shards serve.
	PhasePrepare = "prepare"
	// PhaseCheckpoint waits for the running checkpoint and lets no other start.
	PhaseCheckpoint = "checkpoint"
	// PhaseSplit proposes the split; PhaseStart waits for the child's first leader.
	PhaseSplit = "split"
	PhaseStart = "start"
	// PhaseFreeze stops the right shard of a merge. It is followed by PhaseAbsorb, which
	// completes the merge, or by PhaseThaw, which ends this attempt.
	PhaseFreeze = "freeze"
	PhaseAbsorb = "absorb"
	PhaseThaw   = "thaw"
)

// Move takes a replica, or only the leadership, from one node to another. From
// Version4 on, a move without From adds a replica, and one without To drops one.
type Move struct {
	Shard      base.GroupID `json:"shard"`
	From       base.NodeID  `json:"from"`
	To         base.NodeID  `json:"to"`
	LeaderOnly bool         `json:"leader_only,omitempty"`
	// Bytes is the size of the replica when the move was planned.
	Bytes uint64 `json:"bytes,omitempty"`
}

// RescaleSpec is what a rescale operation is to do and how far it is.
type RescaleSpec struct {
	// Token identifies the request, so that its retry starts nothing new.
	Token     string `json:"token,omitempty"`
	Automatic bool   `json:"automatic,omitempty"`

	Node     base.NodeID `json:"node,omitempty"`
	RaftAddr string      `json:"raft_addr,omitempty"`
	// Disk is that of the node to admit.
	Disk base.DiskID `json:"disk,omitempty"`
	// WasDraining says that an abort leaves the node draining.
	WasDraining bool `json:"was_draining,omitempty"`
	// Reduce lets a drain drop the replicas that no node can take. It needs Version4.
	Reduce bool `json:"reduce,omitempty"`

	// Replication is the wanted number of replicas; an abort restores OldReplication.
	Replication    int `json:"replication,omitempty"`
	OldReplication int `json:"old_replication,omitempty"`

	// Left and Right are the parent and child of a split, or the shards of a merge. A
	// move has only Left.
	Left  base.GroupID `json:"left,omitempty"`
	Right base.GroupID `json:"right,omitempty"`
	// At is the first key group of Right.
	At    int        `json:"at,omitempty"`
	Birth base.Birth `json:"birth,string,omitempty"`
	// Epoch is that of the resulting shards.
	Epoch base.Epoch `json:"epoch,omitempty"`
	// Attempt numbers the freeze of a merge: the revision at which it was decided.
	Attempt uint64 `json:"attempt,omitempty"`

	// The moves before Next are over; Moving says that the one at Next has begun.
	Moves  []Move `json:"moves,omitempty"`
	Next   int    `json:"next,omitempty"`
	Moving bool   `json:"moving,omitempty"`
	// Reversed says that the move at Next is being undone.
	Reversed bool `json:"reversed,omitempty"`
	// Suspended are moves that had begun when their shards lost the quorum. They need Version4.
	Suspended []Move `json:"suspended,omitempty"`
	// Aborted is why the operation is being given up.
	Aborted string `json:"aborted,omitempty"`
}

// Rescale is a rescale operation with its specification.
type Rescale struct {
	*Operation
	RescaleSpec
}

// Holds reports whether the operation keeps others from changing a shard.
func (r *Rescale) Holds(shard base.GroupID) bool {
	return r.Left == shard || r.Right == shard || r.Moving && r.Moves[r.Next].Shard == shard ||
		slices.ContainsFunc(r.Suspended, func(m Move) bool { return m.Shard == shard })
}

func excludesCheckpoints(phase string) bool {
	return slices.Contains([]string{PhaseCheckpoint, PhaseSplit, PhaseFreeze, PhaseAbsorb, PhaseThaw}, phase)
}

// Rescale returns a rescale operation that is kept, ended or not, or nil.
func (v *View) Rescale(id uint64) *Rescale { return rescaleOf(v.Operation(id)) }

func rescaleOf(o *Operation) *Rescale {
	kinds := []string{OperationAdd, OperationReplace, OperationDrain, OperationUndrain, OperationRemove,
		OperationSplit, OperationMerge, OperationMove, OperationRebalance, OperationReplication}
	if o == nil || !slices.Contains(kinds, o.Kind) {
		return nil
	}
	r := &Rescale{Operation: o}
	if strict(o.Spec, &r.RescaleSpec) != nil || r.Next < 0 || r.Next > len(r.Moves) || r.Moving && r.Next == len(r.Moves) {
		return nil
	}
	return r
}

// RunningRescales returns the rescale operations that have not ended, oldest first.
func (v *View) RunningRescales() []*Rescale {
	var running []*Rescale
	v.operations.Scan(func(_ uint64, o *Operation) bool {
		if !o.Finished() {
			if r := rescaleOf(o); r != nil {
				running = append(running, r)
			}
		}
		return true
	})
	return running
}

// ChangingRanges returns a split or merge during which no checkpoint may start, or nil.
func (v *View) ChangingRanges() *Rescale {
	for _, r := range v.RunningRescales() {
		if excludesCheckpoints(r.Phase) {
			return r
		}
	}
	return nil
}

// refuseDuringRescale keeps a rollback from starting while shards are being changed.
func refuseDuringRescale(v *View) error {
	if err := v.RefuseDuringRecovery(); err != nil {
		return err
	}
	for _, r := range v.RunningRescales() {
		if r.Kind != OperationAdd && r.Kind != OperationReplace {
			return conflict("operation", fmt.Sprintf("operation %d (%s) is changing the shards; wait for it, or run: keelctl operation abort %d", r.ID, r.Kind, r.ID))
		}
	}
	return nil
}

// AdvanceRescaleTxn gives an operation its next phase and specification. If nothing
// would change, it only requires that the operation is still as it was.
//
// Of the starts and advances that were built from one view only one
// succeeds, which makes Holds a lock.
func AdvanceRescaleTxn(v *View, nowMs uint64, r *Rescale, phase, problem string, spec RescaleSpec) (broadcast.Txn, error) {
	raw, err := json.Marshal(spec)
	if err != nil {
		return broadcast.Txn{}, fmt.Errorf("encoding operation %d: %w", r.ID, err)
	}
	problem = strings.ToValidUTF8(problem[:min(len(problem), MaxOperationErrorBytes)], "?")
	var b builder
	if phase == r.Phase && problem == r.Error && string(raw) == string(r.Spec) {
		b.expect(idKey(kindOperation, r.ID), r.Revision)
		return b.done()
	}
	next := *r.Operation
	next.Phase, next.Error, next.Spec, next.UpdatedMs = phase, problem, raw, max(nowMs, v.Clock())
	b.replace(kindOperation, idKey(kindOperation, r.ID), r.Revision, next)
	b.advance(v, counterOperation, v.next(counterOperation))
	if excludesCheckpoints(phase) && !excludesCheckpoints(r.Phase) {
		b.advance(v, counterCheckpoint, v.next(counterCheckpoint))
	}
	return b.done()
}
