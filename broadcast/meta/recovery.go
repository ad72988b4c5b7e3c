package meta

import (
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

// The records of a recovery from lost nodes (docs/formats/recovery.md). They need Version4.

// A recovery has one phase, in which shards are built from their sources and the others
// enter the new incarnation.
const (
	OperationRecover    = "recover"
	PhaseRecoverRebuild = "rebuild"
)

// RecoverySpec is the specification of a recovery's operation.
type RecoverySpec struct {
	Lost []base.NodeID `json:"lost"`
	// FirstSession is the lowest id of a session of the new incarnation.
	FirstSession base.SessionID `json:"first_session,string"`
}

// ClusterRecovery is what the newest recovery has decided for all shards.
type ClusterRecovery struct {
	Operation uint64 `json:"operation"`
	// Incarnation and Epoch are those that it gave to every shard.
	Incarnation base.Incarnation `json:"incarnation"`
	Epoch       base.Epoch       `json:"epoch"`
	// Content is the incarnation under which the non-keyed state that it kept is stored.
	Content base.Incarnation `json:"content"`
	// Sequence is where new shards start at least, so that no lost version is given again.
	Sequence uint64 `json:"sequence"`
}

// ContentIncarnation is the incarnation under which the live non-keyed state is stored.
func (c *Cluster) ContentIncarnation() base.Incarnation {
	if c.Recovery.Operation != 0 && c.Recovery.Incarnation == c.Incarnation {
		return c.Recovery.Content
	}
	return c.Incarnation
}

// ShardSource says what a shard that a recovery made begins with. Its replica of generation
// 1, on Node, is built from it and is the only voter at first.
type ShardSource struct {
	Node base.NodeID `json:"node"`
	// Group is a former shard whose replica on Node applies all of its log first.
	Group base.GroupID `json:"group,omitempty"`
	// Kept is a copy that a split or merge has left, relative to the data directory. If it is
	// set, it is the source; otherwise the replica of Group is.
	Kept string `json:"kept,omitempty"`
	// Checkpoint is the source if it is not 0.
	Checkpoint uint64 `json:"checkpoint,omitempty"`
	// Restored says that it is the other cluster's checkpoint with which this one was founded. It needs Version5.
	Restored bool `json:"restored,omitempty"`
}

// Empty reports whether the shard begins without data.
func (s *ShardSource) Empty() bool { return *s == ShardSource{Node: s.Node} }

// RunningRecovery returns the operation of a recovery that has not ended, or nil.
func (v *View) RunningRecovery() *Operation {
	if c := v.Cluster(); c != nil {
		if op := v.Operation(c.Recovery.Operation); op != nil && !op.Finished() {
			return op
		}
	}
	return nil
}

// RefuseDuringRecovery keeps other operations from changing the shards.
func (v *View) RefuseDuringRecovery() error {
	if op := v.RunningRecovery(); op != nil {
		return conflict("operation", fmt.Sprintf("the cluster is being recovered; wait for it with: keelctl operation watch %d", op.ID))
	}
	return nil
}

// HistoryGap is how far a recovery advances the counters of a system group that may have
// lost entries: it must not give out a number that clients, shards or the object store have seen.
const HistoryGap = 100_000

// Recovery is a decided plan.
type Recovery struct {
	// Lost are removed for good.
	Lost []base.NodeID
	// Shards is the whole new shard map. New shards have ids from NextShardID on.
	Shards      []Shard
	Incarnation base.Incarnation
	Epoch       base.Epoch
	// LostHistory says that the view may lack committed changes.
	LostHistory bool
}

// RecoveryTxn starts a recovery. In one step it raises the cluster version, removes the lost
// nodes, fails everything that runs, ends the sessions and publishes the new shard map and
// incarnation.
func RecoveryTxn(v *View, nowMs uint64, r Recovery) (broadcast.Txn, *Operation, error) {
	var b builder
	gap := uint64(0)
	if r.LostHistory {
		gap = HistoryGap
	}
	firstSession := v.next(counterSession) + gap*gap
	b.advance(v, counterSession, firstSession)
	for _, name := range []string{counterState, counterCheckpoint} {
		b.advance(v, name, v.next(name)+gap)
	}
	b.advance(v, counterAttempt, v.next(counterAttempt)+gap*uint64(len(r.Shards)))
	b.endSessionsBelow(v, base.SessionID(firstSession))
	op, err := b.startRecovery(v, nowMs, v.next(counterOperation)+gap, RecoverySpec{Lost: r.Lost, FirstSession: base.SessionID(firstSession)})
	if err != nil {
		return broadcast.Txn{}, nil, err
	}
	c := *v.Cluster()
	c.Recovery = ClusterRecovery{Operation: op.ID, Incarnation: r.Incarnation, Epoch: r.Epoch, Content: c.ContentIncarnation(),
		Sequence: max(min(nowMs, maxFloorMs)*1000, c.Recovery.Sequence)}
	c.Incarnation, c.FormatVersion = r.Incarnation, max(c.FormatVersion, Version4)
	b.replace(kindCluster, clusterKey, c.Revision, c)
	b.advance(v, counterIncarnation, uint64(r.Incarnation)+1)
	b.removeLost(v, r.Lost)
	if err := b.replaceShardMap(v, r.Shards); err != nil {
		return broadcast.Txn{}, nil, err
	}
	txn, err := b.done()
	if running := v.RunningCheckpoint(); running != nil && err == nil {
		var failing broadcast.Txn
		failing, err = FailCheckpointTxn(v, nowMs, running.Number, endedBy(op))
		txn = Join(failing, txn)
	}
	return txn, op, err
}

func endedBy(recovery *Operation) string {
	return fmt.Sprintf("ended by the recovery in operation %d", recovery.ID)
}

// Published reports whether a running split or rollback is already in the shard map, so that
// a recovery completes it.
func (o *Operation) Published() bool {
	return o.Kind == OperationSplit && o.Phase == PhaseStart || o.Kind == OperationRollback && o.Phase == PhaseRollbackOpen
}

// startRecovery records the operation and ends all that run.
func (b *builder) startRecovery(v *View, nowMs, id uint64, spec RecoverySpec) (*Operation, error) {
	_, op, err := StartOperationTxn(v, nowMs, OperationRecover, PhaseRecoverRebuild, spec)
	if err != nil {
		return nil, err
	}
	op.ID = id
	b.advance(v, counterOperation, id+1)
	b.replace(kindOperation, idKey(kindOperation, id), 0, op)
	for _, have := range v.Operations() {
		if have.Finished() {
			continue
		}
		ended := *have
		ended.Phase, ended.Error, ended.UpdatedMs = PhaseFailed, endedBy(op), op.CreatedMs
		if have.Published() {
			ended.Phase, ended.Error = PhaseDone, ""
		}
		b.replace(kindOperation, idKey(kindOperation, have.ID), have.Revision, ended)
		if have.Kind == OperationRollback {
			b.deleteOf(kindRollbackShard, have.ID)
		}
	}
	return op, nil
}

// removeLost also settles the nodes whose operations have failed. The survivors are all
// needed, so none stays draining.
func (b *builder) removeLost(v *View, lost []base.NodeID) {
	for _, have := range v.Nodes() {
		next, key := *have, nameKey(kindNode, string(have.ID))
		if have.State == NodeJoining || slices.Contains(lost, have.ID) {
			next.State = NodeRemoved
		} else if have.State == NodeDraining {
			next.State = NodeMember
		}
		if b.expect(key, have.Revision); next != *have {
			b.put(kindNode, key, next)
		}
	}
}

func (b *builder) replaceShardMap(v *View, shards []Shard) error {
	sorted := slices.SortedFunc(slices.Values(shards), func(a, b Shard) int { return a.Lo - b.Lo })
	if err := checkTiling(sorted, v.Cluster().KeyGroups); err != nil {
		return err
	}
	stays, next := map[base.GroupID]bool{}, v.next(counterShard)
	for i := range sorted {
		s := &sorted[i]
		if err := b.checkReplicas(v, s); err != nil {
			return err
		}
		stays[s.ID], next = true, max(next, uint64(s.ID)+1)
		b.replace(kindShard, idKey(kindShard, uint64(s.ID)), s.Revision, s)
	}
	for _, have := range v.Shards() {
		if key := idKey(kindShard, uint64(have.ID)); !stays[have.ID] {
			b.expect(key, have.Revision)
			b.delete(key)
		}
	}
	b.advance(v, counterShard, next)
	return nil
}

func (b *builder) endSessionsBelow(v *View, first base.SessionID) {
	var old []*Session
	v.ScanSessions(func(s *Session) bool {
		if s.ID < first {
			old = append(old, s)
		}
		return s.ID < first && len(old) < MaxSessionBatch
	})
	if len(old) > 0 {
		b.end(v, old, false)
	}
}

// EndRecoveredSessionsTxn ends the sessions for which RecoveryTxn had no room. It is empty
// once there are none.
func EndRecoveredSessionsTxn(v *View, recovery *Operation) (broadcast.Txn, error) {
	var spec RecoverySpec
	if err := strict(recovery.Spec, &spec); err != nil {
		return broadcast.Txn{}, fmt.Errorf("reading operation %d: %w: %w", recovery.ID, base.ErrCorrupt, err)
	}
	var b builder
	b.endSessionsBelow(v, spec.FirstSession)
	return b.done()
}
