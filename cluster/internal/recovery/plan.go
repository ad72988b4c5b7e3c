package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// Plan is what a recovery does, for the operator.
type Plan struct {
	// Operation is 0 for a dry run, and if there is nothing to do.
	Operation   uint64           `json:"operation,omitempty"`
	Incarnation base.Incarnation `json:"incarnation"`
	// Steps has the system group first, then the shards in the order of their key groups.
	Steps []Step   `json:"steps"`
	Notes []string `json:"notes,omitempty"`
}

// What a group continues from.
const (
	FromMajority   = "majority"
	FromReplica    = "replica"
	FromCheckpoint = "checkpoint"
	FromNothing    = "nothing"
)

// Step says how a group, or a part of its key groups, continues.
type Step struct {
	Group base.GroupID `json:"group"`
	// Next is the shard that has the key groups afterwards.
	Next  base.GroupID   `json:"next"`
	Range keygroup.Range `json:"range"`
	From  string         `json:"from"`
	// Node has the replica, or builds the shard.
	Node          base.NodeID `json:"node,omitempty"`
	Checkpoint    uint64      `json:"checkpoint,omitempty"`
	MayLoseWrites bool        `json:"mayLoseWrites,omitempty"`
	// Restored says that the checkpoint is the other cluster's with which this one was founded.
	Restored bool `json:"restored,omitempty"`
	// LastWriteMs is that of the source, or 0.
	LastWriteMs uint64 `json:"lastWriteMs,omitempty"`
}

// facts is what a plan is made from.
type facts struct {
	view    *meta.View
	lost    []base.NodeID
	surveys []*Survey
	// checkpoint has the shards of one checkpoint, or none.
	checkpoint []Copy
	// takeOver says that the view is a preview of the log of surveys[0].
	takeOver bool
}

// decision is a plan with its records.
type decision struct {
	Plan
	recovery meta.Recovery
	// replaced are the shards whose Raft groups end.
	replaced []base.GroupID
	// changes is false if the metadata already says all that the plan does.
	changes bool
}

type planner struct {
	facts
	decision
	// best is the newest copy of each key group, or nil.
	best   []*Copy
	nextID base.GroupID
	// builds counts the new shards of each node.
	builds map[base.NodeID]int
}

// decide is a pure function of the facts. The new shards still lack their births.
func decide(f facts) *decision {
	v := f.view
	p := &planner{facts: f, nextID: v.NextShardID(), builds: map[base.NodeID]int{}}
	p.recovery = meta.Recovery{Lost: f.lost, LostHistory: f.takeOver, Incarnation: v.Cluster().Incarnation}
	p.changes = f.takeOver ||
		slices.ContainsFunc(f.lost, func(id base.NodeID) bool { return v.Node(id).State != meta.NodeRemoved })
	p.chooseCopies()
	system := Step{From: FromMajority}
	if f.takeOver {
		system = Step{From: FromReplica, Node: f.surveys[0].Node, MayLoseWrites: true}
	}
	p.Steps = []Step{system}
	for _, rec := range slices.SortedFunc(slices.Values(v.Shards()), func(a, b *meta.Shard) int { return a.Lo - b.Lo }) {
		if p.keeps(rec) {
			p.keep(rec)
		} else {
			p.replace(rec)
		}
	}
	p.Incarnation = p.recovery.Incarnation
	p.addNotes()
	return &p.decision
}

// chooseCopies finds the newest copy of every key group, and numbers above all that were seen.
func (p *planner) chooseCopies() {
	r := &p.recovery
	copies := slices.Clone(p.checkpoint)
	for _, s := range p.surveys {
		copies = append(copies, s.Copies...)
	}
	p.best = make([]*Copy, p.view.Cluster().KeyGroups)
	for i := range copies {
		c := &copies[i]
		r.Incarnation, r.Epoch = max(r.Incarnation, c.Age.Incarnation), max(r.Epoch, c.Age.Epoch)
		p.nextID = max(p.nextID, c.Group+1, c.Child+1)
		for g := int(c.Range.Lo); g < min(int(c.Range.Hi), len(p.best)); g++ {
			if have := p.best[g]; have == nil ||
				cmp.Or(c.Age.compare(have.Age), p.preference(c)-p.preference(have)) > 0 {
				p.best[g] = c
			}
		}
	}
	for _, rec := range p.view.Shards() {
		r.Epoch = max(r.Epoch, rec.Epoch)
	}
	if rollback := p.view.RunningRollback(); rollback != nil {
		r.Incarnation = max(r.Incarnation, rollback.Incarnation)
	}
	r.Incarnation, r.Epoch = r.Incarnation+1, r.Epoch+1
	if p.takeOver { // clients may have seen rollbacks that no survivor has
		r.Incarnation += meta.HistoryGap
	}
}

// preference decides between copies of one age: the cheapest to build from.
func (p *planner) preference(c *Copy) int {
	switch {
	case c.isReplica():
		return 2
	case c.Source.Checkpoint == 0:
		return 1
	}
	return 0
}

func rangeOf(lo, hi int) keygroup.Range {
	return keygroup.Range{Lo: keygroup.Group(lo), Hi: keygroup.Group(hi)}
}

// survivors returns the members of a shard that its record still lists.
func (p *planner) survivors(rec *meta.Shard) []Member {
	return slices.DeleteFunc(membersOf(p.surveys, rec.ID), func(m Member) bool {
		listed := rec.On(nodeOf(m.Replica))
		return listed == nil || listed.ReplicaID != m.Replica
	})
}

// keeps decides by RC1. An entry that changes the range may still be on its way to a shard
// that is being split or merged, so such a shard is replaced too.
func (p *planner) keeps(rec *meta.Shard) bool {
	for _, op := range p.view.RunningRescales() {
		if op.Holds(rec.ID) &&
			slices.Contains([]string{meta.PhaseSplit, meta.PhaseFreeze, meta.PhaseAbsorb, meta.PhaseThaw}, op.Phase) {
			return false
		}
	}
	return canElect(p.survivors(rec)) && !slices.ContainsFunc(p.best[rec.Lo:rec.Hi], func(c *Copy) bool {
		return c == nil || !c.isReplica() || c.Group != rec.ID || c.Range != rangeOf(rec.Lo, rec.Hi)
	})
}

// keep takes the lost nodes out of a record. A move ends where it is: a learner stays only if
// some survivor counts on its vote.
func (p *planner) keep(have *meta.Shard) {
	rec, members := *have, p.survivors(have)
	rec.Epoch, rec.Replicas = p.recovery.Epoch, nil
	for _, r := range have.Replicas {
		counted := slices.ContainsFunc(members, func(m Member) bool { return slices.Contains(m.Voters, r.ReplicaID) })
		if p.survives(r.Node) && (r.Role == meta.RoleVoter || counted) {
			r.Role = meta.RoleVoter
			rec.Replicas = append(rec.Replicas, r)
		}
	}
	if rec.On(rec.PreferredLeader) == nil {
		rec.PreferredLeader = rec.Replicas[int(rec.ID)%len(rec.Replicas)].Node
	}
	p.recovery.Shards = append(p.recovery.Shards, rec)
	p.Steps = append(p.Steps, Step{Group: rec.ID, Next: rec.ID, Range: rangeOf(rec.Lo, rec.Hi), From: FromMajority,
		MayLoseWrites: p.halfRolledBack(), LastWriteMs: p.lastWrite(rec.Lo, rec.Hi)})
}

// lastWrite is the newest among the sources of some key groups.
func (p *planner) lastWrite(lo, hi int) (ms uint64) {
	for _, c := range p.best[lo:hi] {
		if c != nil {
			ms = max(ms, c.LastWriteMs)
		}
	}
	return ms
}

func (p *planner) survives(node base.NodeID) bool {
	return slices.ContainsFunc(p.surveys, func(s *Survey) bool { return s.Node == node })
}

func (p *planner) halfRolledBack() bool {
	r := p.view.RunningRollback()
	return r != nil && r.Phase == meta.PhaseRollbackSwap
}

// replace gives each run of key groups that has one source to a new shard (RC2).
func (p *planner) replace(rec *meta.Shard) {
	p.replaced = append(p.replaced, rec.ID)
	for lo := rec.Lo; lo < rec.Hi; {
		source, hi := sourceOf(p.best[lo]), lo+1
		for hi < rec.Hi && sourceOf(p.best[hi]) == source {
			hi++
		}
		p.addShard(rec, lo, hi, source)
		lo = hi
	}
}

func sourceOf(c *Copy) meta.ShardSource {
	if c == nil {
		return meta.ShardSource{}
	}
	return c.Source
}

func (p *planner) addShard(old *meta.Shard, lo, hi int, source meta.ShardSource) {
	step := Step{Group: old.ID, Next: p.nextID, Range: rangeOf(lo, hi), From: FromReplica,
		Checkpoint: source.Checkpoint, Restored: source.Restored, LastWriteMs: p.lastWrite(lo, hi),
		MayLoseWrites: !p.isComplete(p.best[lo]) || p.halfRolledBack()}
	if source.Node == "" {
		if source.Node, step.From = p.builder(old), FromCheckpoint; source.Checkpoint == 0 {
			step.From = FromNothing
		}
	}
	// A shard that the running recovery has yet to build from this source is no news.
	if p.view.RunningRecovery() == nil || old.Source == nil || *old.Source != source || lo != old.Lo || hi != old.Hi {
		p.changes = true
	}
	rec := meta.Shard{ID: p.nextID, Lo: lo, Hi: hi, Epoch: p.recovery.Epoch, PreferredLeader: source.Node,
		Source: &source}
	add := func(node base.NodeID) {
		rec.MaxGeneration++
		rec.Replicas = append(rec.Replicas, meta.Replica{Node: node, Generation: rec.MaxGeneration,
			ReplicaID: base.MakeReplicaID(node, rec.MaxGeneration), Role: meta.RoleVoter})
	}
	add(source.Node)
	for _, r := range old.Replicas {
		if r.Node != source.Node && p.survives(r.Node) && len(rec.Replicas) < p.view.Cluster().Replication {
			add(r.Node)
		}
	}
	step.Node = source.Node
	p.nextID++
	p.builds[source.Node]++
	p.recovery.Shards, p.Steps = append(p.recovery.Shards, rec), append(p.Steps, step)
}

// isComplete reports whether a copy has every acknowledged write: a majority of its group
// survives, and no child of a split can have taken writes since.
func (p *planner) isComplete(c *Copy) bool {
	if c == nil || c.Source.Checkpoint != 0 || !c.isReplica() && (c.Child == 0 || p.view.Shard(c.Child) != nil) {
		return false
	}
	rec := p.view.Shard(c.Group)
	return rec != nil && canElect(p.survivors(rec))
}

// builder chooses the node for a shard that needs no local source.
func (p *planner) builder(old *meta.Shard) base.NodeID {
	if old.Source != nil && p.survives(old.Source.Node) {
		return old.Source.Node
	}
	load := func(s *Survey) int { return len(s.Members) + p.builds[s.Node] }
	return slices.MinFunc(p.surveys,
		func(a, b *Survey) int { return cmp.Or(load(a)-load(b), cmp.Compare(a.Node, b.Node)) }).Node
}

func (p *planner) addNotes() {
	note := func(format string, args ...any) { p.Notes = append(p.Notes, fmt.Sprintf(format, args...)) }
	v := p.view
	if p.takeOver {
		note("the system group has lost its majority: the newest state declarations and writes of broadcast and " +
			"operator state may be lost")
	}
	if v.Version() < meta.Version4 {
		note("the cluster version rises from %d to %d; older builds no longer start", v.Version(), meta.Version4)
	}
	for _, op := range v.Operations() {
		if !op.Finished() && !op.Published() && op.Kind != meta.OperationRecover {
			note("operation %d (%s) ends as failed; run it again afterwards if you still need it", op.ID, op.Kind)
		}
	}
	if p.halfRolledBack() {
		note("only some shards may be rolled back; before you start any job, run: keelctl checkpoint rollback %d",
			v.RunningRollback().Checkpoint)
	}
	for _, s := range p.surveys {
		p.Notes = append(p.Notes, s.Problems...)
	}
}

// withoutSource lists the key groups that the plan would empty.
func (p *Plan) withoutSource() (ranges []keygroup.Range) {
	for _, s := range p.Steps {
		if s.From == FromNothing {
			ranges = append(ranges, s.Range)
		}
	}
	return ranges
}
