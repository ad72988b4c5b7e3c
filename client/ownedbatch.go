package keel

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

const (
	// idleAdvance is how often key groups without records get the newest offsets. It bounds what
	// a restarted job reads again.
	idleAdvance = time.Second
	// idlePerBatch bounds how many of them one batch takes along.
	idlePerBatch = 1024
	// maxRequestMutations is the shard's limit.
	maxRequestMutations = 10_000
)

// ownedBatch is what a batch of an Owner has besides its mutations.
type ownedBatch struct {
	owner *Owner
	// records has the source of each mutation up to the last one that has any.
	records []record
	// first has the lowest offset of each partition, and next the one after the highest.
	first, next map[string]uint64
	// marks has the watermarks, and which partitions are idle.
	marks owner.Partitions
	// passes has the newest pass of each partition whose offsets have gone back.
	passes   map[string]*pass
	position *position
	flush    bool
}

// reads reports whether the batch says anything about a partition.
func (o *ownedBatch) reads() bool { return o.next != nil || o.marks != nil }

// sourceOffset is an offset plus 1 in a partition, or zero for none.
type sourceOffset struct {
	partition string
	next      uint64
}

// record is where a mutation comes from.
type record struct {
	sourceOffset
	pass *pass
}

// Record appends the mutations that one record of the source causes, and moves the position past
// it. A key group that has the record already, from before a restart, does not get them again.
// A job that computes mutations from what it reads must ask Owner.Has first, and pass over such a record.
//
// Offsets of a partition must ascend from batch to batch, and all mutations of a record belong in
// one batch. Consecutive calls with the same offset are one record. A batch that goes back and
// would count records twice is refused. Only a batch of an Owner has records.
func (b *Batch) Record(partition string, offset uint64, ms ...Mutation) *Batch {
	o := b.owned
	switch {
	case o == nil:
		b.check(invalid("batch", "only a batch from Owner.Batch has records"), len(b.mutations))
		return b
	case offset == math.MaxUint64:
		b.check(invalid("offset", "it is too high; was a negative number converted?"), len(b.mutations))
	case o.next == nil:
		o.first, o.next = map[string]uint64{}, map[string]uint64{}
	}
	if b.err != nil {
		return b
	}
	if mark := o.marks[partition]; mark.Idle {
		o.marks[partition] = owner.Partition{Watermark: mark.Watermark}
	}
	next, known := o.next[partition]
	from := record{sourceOffset{partition, offset + 1}, o.passOf(partition, offset, next)}
	switch {
	case !known && !utf8.ValidString(partition):
		b.check(invalid("partition", "name it in UTF-8"), len(b.mutations))
	case known && offset >= next:
		o.next[partition] = offset + 1
	case !known || offset < o.first[partition]:
		o.first[partition], o.next[partition] = offset, max(next, offset+1)
	}
	for len(o.records) < len(b.mutations) {
		o.records = append(o.records, record{})
	}
	for range ms {
		o.records = append(o.records, from)
	}
	return b.Add(ms...)
}

// SetPosition stores up to 4 KiB with the mutations, in each of their key groups. It is for a job
// that keeps its own bookkeeping, in place of Record.
func (b *Batch) SetPosition(position []byte) *Batch {
	if b.owned == nil {
		b.check(invalid("batch", "only a batch from Owner.Batch has a position"), -1)
		return b
	}
	b.owned.position = positionOf(slices.Clone(position))
	b.check(owner.CheckPosition("position", position), -1)
	return b
}

// ownedWrite is a batch of an Owner that was started.
type ownedWrite struct {
	owner *Owner
	// given is how many mutations the caller gave; others advance idle key groups.
	given   int
	skipped int    // records
	step    uint64 // the owner's newest when it was planned
	moves   bool   // it has a position
	// awaited says that the goroutine that made the batch gets its result before it makes another.
	// Only then may a refused batch be taken back; otherwise the next one could pass it.
	awaited bool
	// undo has what the batch changed in the owner's progress.
	undo     progress
	replaced map[int]groupPlace
}

func (o *Owner) start(ctx context.Context, b *Batch, during *era) *Pending {
	own := b.owned
	w := &ownedWrite{owner: o, given: len(b.mutations), moves: own.reads() || own.position != nil}
	p := &Pending{client: b.client, era: during, owned: w}
	turnErr := o.takeTurn(ctx)
	if turnErr == nil {
		defer func() { <-o.turn }()
		if own.marks != nil {
			turnErr = o.requireVersion5(ctx, "a partition's watermark")
		}
	}
	b.takeEventTime(ctx)
	o.mu.Lock()
	w.step = o.step
	var sent *Batch
	if p.err = turnErr; turnErr == nil {
		sent, p.err = o.planLocked(b, w)
	}
	o.mu.Unlock()
	if p.err == nil {
		p.parts, p.err = b.client.begin(ctx, sent, during)
	}
	if p.err != nil { // at once, so that no batch passes one that was never sent
		o.mu.Lock()
		defer o.mu.Unlock()
		p.err, p.owned = o.failLocked(p.err, w.moves), nil
	}
	return p
}

func (o *Owner) checkLocked(b *Batch) error {
	switch own := b.owned; {
	case o.failed != nil:
		return o.failed.clone()
	case b.err != nil:
		return b.err
	case b.sessionless:
		return invalid("batch", "the batches of an owner are kept in order by the session; leave out WithoutSession")
	case own.position != nil && (own.reads() || o.read != nil):
		return invalid("position", "the owner keeps offsets; use either Record or SetPosition in a job")
	}
	for partition, first := range b.owned.first {
		if first+1 == o.read[partition].Next {
			return invalid("offset", fmt.Sprintf("partition %.100q goes back to %d, the last record of an earlier "+
				"batch; put all mutations of a record in one batch", partition, first))
		}
		if first < o.read[partition].Next {
			return invalid("offset", fmt.Sprintf("partition %.100q goes back from %d to %d; put all mutations of a record in one batch, and call Reload before you read again",
				partition, o.read[partition].Next-1, first))
		}
	}
	return nil
}

// plan is a batch as it is sent, while it is being made.
type plan struct {
	*Owner
	sent *Batch
	// to is the position of key groups that are not ahead of it; nil for a batch without one.
	to *position
	// after has what follows each position met.
	after     map[zoned]*successor
	positions []*position
	groups    []keygroup.Group
	replaced  map[int]groupPlace
}

// successor is a position after a batch. Its index in the plan's positions is -1 until a mutation needs it.
type successor struct {
	*position
	index int
}

// readWith returns what the owner has read after a batch.
func (p *progress) readWith(own *ownedBatch) owner.Partitions {
	read := make(owner.Partitions, max(len(p.read), len(own.next)))
	maps.Copy(read, p.read)
	for name, next := range own.next {
		read[name] = owner.Partition{Next: next, Watermark: read[name].Watermark, Scope: p.scopes.Of(name)}
	}
	for name, mark := range own.marks {
		read[name] = owner.Partition{Next: read[name].Next, Watermark: max(read[name].Watermark, mark.Watermark),
			Idle: mark.Idle, Scope: p.scopes.Of(name)}
	}
	return read
}

// planLocked returns the batch to send, and takes it as applied.
func (o *Owner) planLocked(b *Batch, w *ownedWrite) (*Batch, error) {
	if err := o.checkLocked(b); err != nil {
		return nil, err
	}
	own := b.owned
	p := plan{Owner: o, to: own.position, groups: make([]keygroup.Group, len(b.mutations)),
		sent: &Batch{client: b.client, preconditions: b.preconditions, atomic: b.atomic, claim: o.claim(o.step + 1), mutations: make([]Mutation, len(b.mutations))}}
	if own.reads() || own.flush && o.read != nil {
		read := o.readWith(own)
		p.to = &position{bytes: read.Encode(), offsets: read, own: true}
	}
	if w.moves = p.to != nil; w.moves {
		p.after, p.replaced = map[zoned]*successor{}, make(map[int]groupPlace, min(len(b.mutations), o.groups.Len()))
	}
	for i := range b.mutations {
		var from record
		if i < len(own.records) {
			from = own.records[i]
		}
		if err := p.place(i, b.mutations[i], from); err != nil {
			e := asError(err).clone()
			e.Ordinal = i
			return nil, e
		}
	}
	var err error
	if w.skipped, err = p.skip(own); err != nil {
		return nil, err
	}
	if !w.moves {
		return p.sent, nil
	}
	w.undo, w.replaced = o.progress, p.replaced
	if p.to.own && !b.atomic && len(b.preconditions) == 0 {
		if err := p.advanceIdle(); err != nil {
			return nil, err
		}
	}
	o.step++
	o.latest, w.step = w, o.step
	if p.to.own {
		o.read = p.to.offsets
	}
	for at := range p.replaced {
		o.places[at] = groupPlace{o.step, p.positions[p.successor(at).index]}
	}
	return p.sent, nil
}

// skip leaves out redelivered records, and counts them and those that place has left out.
func (p *plan) skip(own *ownedBatch) (records int, err error) {
	sent := p.sent.mutations
	repeats, err := own.repeats(sent)
	if err != nil {
		return 0, err
	}
	for _, i := range repeats {
		sent[i] = Mutation{}
	}
	skipped := map[sourceOffset]bool{}
	for i, from := range own.records {
		if sent[i].pb == nil {
			skipped[from.sourceOffset] = true
		}
	}
	if len(skipped) > 0 && !slices.ContainsFunc(sent, func(m Mutation) bool { return m.pb != nil }) {
		p.sent.preconditions = nil // they held before these records, and need not hold after them
	}
	return len(skipped), nil
}

// place makes m the mutation i of what is sent, unless its key group has its record.
func (p *plan) place(i int, m Mutation, from record) error {
	g, err := p.ownedGroup(&m.cell)
	if err != nil {
		return err
	}
	at := int(g - p.Owner.groups.Lo)
	old := p.places[at]
	if from.next != 0 && p.scopes.Divided() {
		if err := p.checkScope(from.partition, g); err != nil {
			return err
		}
	}
	if from.next != 0 && !old.own && from.next <= old.offsets[from.partition].Next {
		return nil
	}
	m.pb = copyMutation(m.pb, uint32(i))
	if m.pb.Follows = old.step; p.to != nil {
		if m.pb.Position, err = p.following(at); err != nil {
			return err
		}
		p.replaced[at] = old
	}
	if m.group == nil {
		p.groups[i], m.group = g, &p.groups[i]
	}
	p.sent.mutations[i] = m
	return nil
}

// successor returns the position that a place has after the batch.
func (p *plan) successor(at int) *successor {
	group := uint32(p.Owner.groups.Lo) + uint32(at)
	old := zoned{p.places[at].position, p.scopes.Zone(group)}
	if next := p.after[old]; next != nil {
		return next
	}
	next := &successor{p.to, -1}
	if p.to.own && (!old.own || p.scopes.Divided()) { // a former owner may have read further
		if merged := old.offsets.After(p.to.offsets, group); !maps.Equal(merged, p.to.offsets) {
			next.position = &position{bytes: merged.Encode(), offsets: merged}
		}
	}
	p.after[old] = next
	return next
}

// following adds the successor of a place to the request, and returns its index.
func (p *plan) following(at int) (uint32, error) {
	if err := p.places[at].err; p.to.own && err != nil {
		return 0, err
	}
	next := p.successor(at)
	if next.index < 0 {
		next.index = slices.IndexFunc(p.positions, func(q *position) bool { return bytes.Equal(q.bytes, next.bytes) })
	}
	if next.index < 0 {
		if err := owner.CheckPosition("position", next.bytes); err != nil {
			return 0, err
		}
		next.index, p.positions = len(p.positions), append(p.positions, next.position)
		p.sent.claim.Positions = append(p.sent.claim.Positions, next.bytes)
	}
	return uint32(next.index), nil
}

// advanceIdle takes key groups along that the batch has no mutation for, if their time has come.
func (p *plan) advanceIdle() error {
	now := time.Now()
	if now.Before(p.idleAt) {
		return nil
	}
	for room := min(idlePerBatch, maxRequestMutations-len(p.sent.mutations)); room > 0 && p.idle < len(p.places); p.idle++ {
		if _, touched := p.replaced[p.idle]; touched || bytes.Equal(p.places[p.idle].bytes, p.successor(p.idle).bytes) {
			continue
		}
		p.sent.mutations, room = append(p.sent.mutations, Mutation{}), room-1
		if err := p.place(len(p.sent.mutations)-1, p.AdvanceOp(p.Owner.groups.Lo+keygroup.Group(p.idle)), record{}); err != nil {
			return err
		}
	}
	if p.idle == len(p.places) {
		p.idle, p.idleAt = 0, now.Add(idleAdvance)
	}
	return nil
}

// await is Wait for the caller of Commit.
func (p *Pending) await(ctx context.Context) (Result, error) {
	if p.owned != nil {
		p.owned.awaited = true
	}
	return p.Wait(ctx)
}

// finish takes in the result of a batch, and returns it as the caller should see it.
func (w *ownedWrite) finish(r Result, err error) (Result, error) {
	r.Skipped = w.skipped
	// unchanged: nothing was applied, for a reason that callers answer by trying again.
	unchanged := true
	for i := range r.Parts {
		part := &r.Parts[i]
		part.Ordinals = slices.DeleteFunc(part.Ordinals, func(ordinal int) bool { return ordinal >= w.given })
		unchanged = unchanged && part.Err != nil && part.Err.Outcome == OutcomeNotApplied && (part.Err.Code == codePrecondition || part.Err.Code == codeSessionEnded)
		if part.Err != nil && part.Err.Ordinal >= w.given && part.Err.Code != codePrecondition {
			part.Err = part.Err.clone()
			part.Err.Ordinal, part.Err.Field = -1, ""
		}
		if part.Err != nil && errors.Is(part.Err, ErrFenced) && !errors.Is(err, ErrIncarnation) {
			err = part.Err
		}
	}
	if err == nil {
		return r, nil
	}
	o := w.owner
	o.mu.Lock()
	defer o.mu.Unlock()
	if unchanged && w.awaited && o.latest == w {
		o.progress, o.latest = w.undo, nil
		for at, old := range w.replaced {
			o.places[at] = old
		}
		w.moves = false
	}
	reloaded := w.step < o.loadedAt
	return r, o.failLocked(err, !reloaded && (w.moves || errors.Is(err, ErrPosition)))
}
