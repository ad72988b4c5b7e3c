package rescale

import (
	"fmt"
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// Splits and merges.

// maxClockGapMs bounds how much a merge may advance a shard's clock, and so its TTLs and timers.
const maxClockGapMs = 5000

// maxClosingGap is the largest lead that a shard's clock gives up by itself.
const maxClosingGap = time.Minute

func usesTTL(v *meta.View) bool {
	return slices.ContainsFunc(v.States(), func(d *meta.Declaration) bool { return d.TTL.Used() || d.Kind == "processing-timers" })
}

func (p *planner) split() error {
	rec, err := p.idleShard(p.want.Shard)
	if err != nil {
		return err
	}
	at := (rec.Lo + rec.Hi) / 2
	if p.want.At != nil {
		at = *p.want.At
	}
	switch {
	case rec.Hi-rec.Lo < 2:
		return refuse(base.ErrPrecondition, "shard", "shard %s has only key group %d and cannot be split; move it to a quieter node instead", rec.ID, rec.Lo)
	case at <= rec.Lo || at >= rec.Hi:
		return refuse(base.ErrInvalid, "at", "shard %s has key groups [%d, %d); split it at a group from %d to %d", rec.ID, rec.Lo, rec.Hi, rec.Lo+1, rec.Hi-1)
	case len(p.v.Shards())+len(p.v.RunningRescales()) >= meta.MaxRollbackShards:
		return refuse(base.ErrPrecondition, "shard", "a cluster has at most %d shards; merge some first", meta.MaxRollbackShards)
	}
	s := &p.Spec
	s.Left, s.Right, s.At, s.Epoch, s.Birth = rec.ID, p.v.NextShardID(), at, rec.Epoch+1, p.want.Birth
	p.phase = meta.PhasePrepare
	p.Summary = fmt.Sprintf("split %s into %s [%d, %d) and %s [%d, %d)", rec.ID, rec.ID, rec.Lo, at, s.Right, at, rec.Hi)
	p.LinkedBytes = p.facts.Shards[rec.ID].Bytes
	return p.also(meta.ReserveShardTxn(p.v))
}

func (p *planner) merge() error {
	left, err := p.idleShard(p.want.Shard)
	if err != nil {
		return err
	}
	right, err := p.idleShard(p.want.Other)
	if err != nil {
		return err
	}
	if left == right {
		return refuse(base.ErrInvalid, "shard", "shard %s is named twice; name it and a neighbour (keelctl shard list)", left.ID)
	}
	if left.Lo > right.Lo {
		left, right = right, left
	}
	if left.Hi != right.Lo {
		return refuse(base.ErrInvalid, "shard", "shards %s [%d, %d) and %s [%d, %d) are not neighbours; name two shards whose ranges touch (keelctl shard list)",
			left.ID, left.Lo, left.Hi, right.ID, right.Lo, right.Hi)
	}
	if gap := (p.facts.Shards[left.ID].ClockAhead - p.facts.Shards[right.ID].ClockAhead).Abs(); gap > maxClosingGap && usesTTL(p.v) {
		return refuse(base.ErrPrecondition, "shard", "the clocks of %s and %s differ by %v, so a merge would expire values or fire timers early; merge other shards, "+
			`or see "Clocks that were far ahead" in docs/ttl.md`, left.ID, right.ID, gap.Round(time.Second))
	}
	stays, goes := left, right
	if p.allUsable(left) != nil || p.allUsable(right) == nil && p.facts.Shards[right.ID].Bytes > p.facts.Shards[left.ID].Bytes {
		stays, goes = right, left
	}
	if len(goes.Replicas) > len(stays.Replicas) && p.allUsable(goes) == nil { // the merged shard has the larger number
		stays, goes = goes, stays
	}
	if err := p.allUsable(stays); err != nil {
		return err
	}
	s := &p.Spec
	if len(stays.Replicas) != len(goes.Replicas) {
		if err := p.v.RequireVersion(meta.Version4, "merging shards with different numbers of replicas"); err != nil {
			return err
		}
	}
	s.Moves = p.layout.align(goes, stays)
	s.Left, s.Right, s.At, s.Epoch = left.ID, right.ID, right.Lo, max(left.Epoch, right.Epoch)+1
	p.Summary = fmt.Sprintf("merge %s into %s, which then has [%d, %d)", right.ID, left.ID, left.Lo, right.Hi)
	p.LinkedBytes = p.facts.Shards[left.ID].Bytes + p.facts.Shards[right.ID].Bytes
	return nil
}

// align brings the replicas of one shard to the nodes of another.
func (l *layout) align(goes, stays *meta.Shard) (moves []meta.Move) {
	targets := slices.DeleteFunc(nodesOf(stays), func(n base.NodeID) bool { return goes.On(n) != nil })
	sources := slices.DeleteFunc(nodesOf(goes), func(n base.NodeID) bool { return stays.On(n) != nil })
	for i := range max(len(targets), len(sources)) {
		switch {
		case i >= len(sources):
			moves = append(moves, l.add(goes.ID, targets[i]))
		case i >= len(targets):
			moves = append(moves, l.drop(goes.ID, sources[i]))
		default:
			moves = append(moves, l.move(goes.ID, sources[i], targets[i]))
		}
	}
	return moves
}

func (p *planner) allUsable(rec *meta.Shard) error {
	for _, node := range nodesOf(rec) {
		if err := p.usable(node); err != nil {
			return fmt.Errorf("a merge needs every replica of %s: %w", rec.ID, err)
		}
	}
	return nil
}

func (s *step) stepRanges(replies []Reply) {
	if s.phase == meta.PhasePrepare || s.phase == meta.PhaseCheckpoint {
		s.stepPrepare(replies)
		return
	}
	switch ok := s.succeeded(replies); {
	case s.phase == meta.PhaseFreeze && ok:
		s.phase = meta.PhaseAbsorb
	case s.phase == meta.PhaseFreeze:
		s.phase = meta.PhaseThaw // clients wait while it is frozen
	case !ok:
	case s.phase == meta.PhaseSplit:
		s.phase = meta.PhaseStart
		s.also(meta.PublishSplitTxn(s.v, s.spec, replies[0].Index, replies[0].From))
	case s.phase == meta.PhaseStart:
		s.phase = meta.PhaseDone
	case s.phase == meta.PhaseAbsorb:
		s.phase = meta.PhaseDone
		s.also(meta.PublishMergeTxn(s.v, s.spec))
	case s.phase == meta.PhaseThaw && s.spec.Aborted != "":
		s.fail(s.spec.Aborted)
	case s.phase == meta.PhaseThaw:
		s.phase, s.waiting = meta.PhasePrepare, "trying again after: "+s.op.Error
	}
}

func (s *step) stepPrepare(replies []Reply) {
	split := s.op.Kind == meta.OperationSplit
	if split { // a replica that is away catches up later
		answered := slices.DeleteFunc(slices.Clone(replies[1:]), func(r Reply) bool { return r.Err != nil })
		if 2*len(answered) > len(replies[1:]) {
			replies = append(answered, replies[0])
		}
	}
	s.phase = meta.PhasePrepare
	if !s.succeeded(replies) {
		return
	}
	gap := max(replies[0].ClockMs, replies[1].ClockMs) - min(replies[0].ClockMs, replies[1].ClockMs)
	switch running := s.v.RunningCheckpoint(); {
	case !split && gap > maxClockGapMs && usesTTL(s.v):
		s.waiting = fmt.Sprintf("the clocks of the shards differ by more than %d s, so values would expire early; check the nodes' clocks", maxClockGapMs/1000)
	case running != nil:
		s.phase, s.waiting = meta.PhaseCheckpoint, fmt.Sprintf("checkpoint %d is running", running.Number)
	case split:
		s.phase = meta.PhaseSplit
	default:
		s.phase, s.spec.Attempt = meta.PhaseFreeze, uint64(s.v.Revision())
	}
}
