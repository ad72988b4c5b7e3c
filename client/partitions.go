package keel

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

// Partition is how far some key groups of a job have all come in one partition of its source.
type Partition struct {
	Name string
	// KeyGroups are those that it was declared for, or else all of them. Only they count for the rest.
	KeyGroups KeyGroups
	// Offset is the lowest one that a key group lacks.
	Offset uint64
	// Watermark is zero until every key group has one.
	Watermark time.Time
	Idle      bool
}

// Partitions lists the partitions that any of the key groups has stored, by name.
func (j *Job) Partitions(ctx context.Context, groups KeyGroups) ([]Partition, error) {
	if partitions, err := j.spanPartitions(ctx, groups); err != nil || len(partitions) > 0 {
		return partitions, err
	}
	stored, err := j.stored(ctx, groups)
	if err != nil {
		return nil, err
	}
	return stored.partitions(groups.Lo, j.h.client.topo.Load().table.M())
}

// Partitions lists the partitions of the owner's key groups, by name, as Offset sees them.
func (o *Owner) Partitions() ([]Partition, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.knownLocked().partitions(o.groups.Lo, o.m)
}

// stored reads the positions of key groups, also of those that were never acquired.
func (j *Job) stored(ctx context.Context, groups KeyGroups) (*progress, error) {
	owners, err := j.Owners(ctx, groups)
	if err == nil {
		groups, err = j.h.client.keyGroups(ctx, groups)
	}
	if err != nil {
		return nil, err
	}
	shared := positionSet{}
	places := slices.Repeat([]groupPlace{{position: shared.of(nil)}}, groups.Len())
	for _, g := range owners {
		if !groups.Contains(keygroup.Group(g.Group)) {
			return nil, newError(ErrInternal, OutcomeNotApplied, "the node answered for other key groups")
		}
		places[g.Group-uint32(groups.Lo)].position = shared.of(g.Position)
	}
	return &progress{places: places, scopes: shared.scopes()}, nil
}

func (p *progress) survey(first keygroup.Group) (owner.Survey, error) {
	s, seen := owner.Survey{Scopes: p.scopes, Groups: map[uint32]owner.Partitions{}}, map[zoned]bool{}
	for i, at := range p.places {
		if at.err != nil {
			return owner.Survey{}, at.err
		}
		group := uint32(first) + uint32(i)
		if z := (zoned{at.position, p.scopes.Zone(group)}); !seen[z] {
			seen[z], s.Groups[group] = true, at.offsets.After(p.read, group)
		}
	}
	return s, nil
}

func (p *progress) partitions(first keygroup.Group, m int) (out []Partition, _ error) {
	s, err := p.survey(first)
	lowest := s.Lowest()
	for _, name := range slices.Sorted(maps.Keys(lowest)) {
		low, groups := lowest[name], keygroup.FullRange(m)
		if low.Scope.Declared() {
			groups = KeyGroups{Lo: keygroup.Group(low.Scope.Lo), Hi: min(keygroup.Group(low.Scope.Hi), groups.Hi)}
		}
		out = append(out, Partition{name, groups, low.Next, watermarkTime(low.Watermark), low.Idle})
	}
	return out, err
}

func (p *progress) checkScope(partition string, g keygroup.Group) error {
	if s := p.scopes.Of(partition); !s.Admits(uint32(g)) {
		return invalid("key", fmt.Sprintf("it is in key group %d, and partition %.100q was declared for [%d, %d); "+
			"declare all key groups that it has records for, and read it again from Offset", g, partition, s.Lo, s.Hi))
	}
	return nil
}

// DeclarePartitions stores for which key groups each partition has records; zero means all. Then
// no other key group holds its Offset back, whoever takes over, and a record for another one is
// refused. A declared partition holds the watermark back until it has one or is idle.
// Call it before Offset. Repeating it changes nothing. It needs cluster version 5.
func (o *Owner) DeclarePartitions(ctx context.Context, partitions map[string]KeyGroups) error {
	scopes := map[string]owner.Scope{}
	for name, given := range partitions {
		groups, err := o.job.h.client.keyGroups(ctx, given)
		if err != nil {
			return err
		}
		if groups.Len() == o.m {
			groups.Hi = owner.MaxGroups
		}
		scopes[name] = owner.Scope{Lo: uint32(groups.Lo), Hi: uint32(groups.Hi)}
	}
	return o.edit(ctx, partitionEdit{names: slices.Sorted(maps.Keys(scopes)), scopes: scopes,
		change: func(name string, p owner.Partition, group uint32) owner.Partition {
			if p != (owner.Partition{}) || scopes[name].Admits(group) {
				p.Scope = scopes[name]
			}
			return p
		}})
}

// ForgetPartitions removes partitions from the owner's key groups, with their offsets, watermarks
// and declarations. Their records would apply again, so forget only what the source no longer gives
// to any worker. Unknown names are ignored. After an error, call Reload and repeat it.
func (o *Owner) ForgetPartitions(ctx context.Context, partitions ...string) error {
	return o.edit(ctx, partitionEdit{names: partitions, forgotten: partitions,
		change: func(string, owner.Partition, uint32) owner.Partition { return owner.Partition{} }})
}

// ResetPartition makes an offset the next one of a partition in the owner's key groups, and removes
// its watermark. Records from there on apply even if they have before, and earlier ones never do.
// After an error, call Reload and repeat it.
func (o *Owner) ResetPartition(ctx context.Context, partition string, offset uint64) error {
	return o.edit(ctx, partitionEdit{names: []string{partition},
		change: func(_ string, p owner.Partition, group uint32) owner.Partition {
			if scope := o.scopes.Of(partition); scope.Admits(group) {
				return owner.Partition{Next: offset, Scope: scope}
			}
			return owner.Partition{Next: min(p.Next, offset), Scope: p.Scope}
		}})
}

// partitionEdit changes some partitions in all owned key groups.
type partitionEdit struct {
	names []string
	// scopes are those that it declares.
	scopes    map[string]owner.Scope
	forgotten []string
	// change is called under the owner's lock. A zero result removes the partition.
	change func(name string, old owner.Partition, group uint32) owner.Partition
}

// edit is a Flush with a change. It keeps the turn, so no batch is planned on positions that may not be stored.
func (o *Owner) edit(ctx context.Context, e partitionEdit) error {
	if len(e.names) == 0 {
		return nil
	}
	if slices.ContainsFunc(e.names, func(name string) bool { return !utf8.ValidString(name) }) {
		return invalid("partition", "name it in UTF-8")
	}
	ctx, cancel := o.job.h.client.bounded(ctx)
	defer cancel()
	if err := o.takeTurn(ctx); err != nil {
		return err
	}
	defer func() { <-o.turn }()
	if e.scopes != nil {
		if err := o.requireVersion5(ctx, "declaring a partition"); err != nil {
			return err
		}
	}
	o.mu.Lock()
	o.step, o.latest = o.step+1, nil
	step, before := o.step, o.places
	after, err := o.editedLocked(e)
	o.mu.Unlock()
	if err != nil {
		return err
	}
	err = o.store(ctx, before, after.places, step)
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil {
		o.loaded = progress{} // stored offsets may have gone back
		return o.failLocked(err, true)
	}
	if o.failed != nil { // a batch whose records the new positions cover
		o.loaded = progress{}
		return o.failed.clone()
	}
	o.storedLocked(after, step)
	return nil
}

// editedLocked returns the progress after an edit at the newest step.
func (o *Owner) editedLocked(e partitionEdit) (progress, error) {
	if o.failed != nil {
		return progress{}, o.failed.clone()
	}
	after, shared := progress{read: maps.Clone(o.read), idleAt: time.Now().Add(idleAdvance)}, positionSet{}
	for i, at := range o.places {
		if at.err != nil {
			return progress{}, at.err
		}
		group := uint32(o.groups.Lo) + uint32(i)
		ps := at.offsets.After(o.read, group)
		for _, name := range e.names {
			if ps[name] = e.change(name, ps[name], group); ps[name] == (owner.Partition{}) {
				delete(ps, name)
			}
		}
		edited := ps.Encode()
		if err := owner.CheckPosition("position", edited); err != nil {
			return progress{}, harmless(err)
		}
		after.places = append(after.places, groupPlace{o.step, shared.of(edited)})
	}
	after.scopes = shared.scopes()
	for name, scope := range e.scopes {
		after.scopes.Add(owner.Partitions{name: {Scope: scope}})
	}
	after.scopes.Keep(o.scopes, e.forgotten...)
	for _, name := range e.names {
		delete(after.read, name)
		if e.scopes == nil || !o.scopes.Of(name).Declared() {
			continue
		}
		from, _ := o.offset(o.groups.Lo, name) // all positions have been parsed
		if to, _ := after.offset(o.groups.Lo, name); to > from {
			return progress{}, invalid("key_groups", fmt.Sprintf("they leave out key groups that lack the offsets "+
				"%d to %d of partition %.100q; read those first", from, to-1, name))
		}
	}
	return after, nil
}

// store moves every owned key group from one place to another.
func (o *Owner) store(ctx context.Context, from, to []groupPlace, step uint64) error {
	var b *Batch
	var index map[*position]uint32
	return o.eachGroup(ctx, func() *Batch {
		b, index = &Batch{client: o.job.h.client, claim: o.claim(step)}, map[*position]uint32{}
		return b
	}, func(g keygroup.Group) Mutation {
		m, next := o.AdvanceOp(g), to[g-o.groups.Lo].position
		if _, known := index[next]; !known {
			index[next], b.claim.Positions = uint32(len(b.claim.Positions)), append(b.claim.Positions, next.bytes)
		}
		m.pb.Follows, m.pb.Position = from[g-o.groups.Lo].step, index[next]
		return m
	})
}

// requireVersion5 keeps positions readable for the previous release until its cluster version is left.
func (o *Owner) requireVersion5(ctx context.Context, what string) error {
	if o.upgraded {
		return nil
	}
	t, err := o.job.h.client.Topology(ctx)
	if o.upgraded = err == nil && t.GetClusterVersion() >= 5; err != nil || o.upgraded {
		return harmless(err)
	}
	return NewError(ErrPrecondition, OutcomeNotApplied, "cluster_version",
		what+" needs cluster version 5; upgrade every node, then run: keelctl cluster upgrade finalize")
}
