package keel

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// errRemapped asks to route a request again. It is compared by identity and never
// leaves the package.
var errRemapped = newError(ErrWrongRange, OutcomeNotApplied, "the shard map has changed")

// drainPatience is how long rerouting waits for the answers in flight. It is correct
// without them, but writes of unknown outcome are resolved one by one after a merge.
const drainPatience = 50 * time.Millisecond

func dividedError() *Error {
	return invalid("batch", "it is atomic but a split has put its keys into different shards; keys of one key group always share a shard")
}

// signal puts a value into a channel of one slot, unless it has one.
func signal(slot chan struct{}) {
	select {
	case slot <- struct{}{}:
	default:
	}
}

func (p *part) groups() keygroup.Range { return keygroup.Range{Lo: p.lo, Hi: p.hi} }

func (p *part) indivisible() bool { return p.content.Atomic || len(p.content.Preconditions) > 0 }

func (p *part) watermark() bool {
	return len(p.content.Mutations) > 0 && p.content.Mutations[0].Op == keelstatepb.MutationOp_MUTATION_OP_WATERMARK
}

// divided says that the part is atomic and its keys are in several shards of t.
func (p *part) divided(t *keygroup.Table) bool {
	e, _ := t.Find(p.lo)
	return p.hi > e.Range.Hi && p.indivisible()
}

// recut returns the parts that continue p under t. They keep its ordinals and share
// its reserved bytes. An atomic part goes whole to the shard of its lowest key group.
func (p *part) recut(t *keygroup.Table) []*part {
	var parts []*part
	add := func(shard base.GroupID, lo, hi keygroup.Group, content *keelstatepb.WriteRequest) {
		q := &part{shard: uint64(shard), lo: lo, hi: hi, content: content, source: p.source, era: p.era}
		q.write = &write{part: q, content: content, size: p.write.size, reserved: p.write.reserved, done: make(chan struct{})}
		parts = append(parts, q)
	}
	if e, _ := t.Find(p.lo); p.hi <= e.Range.Hi || p.indivisible() {
		add(e.Shard, p.lo, p.hi, p.content)
		return parts
	}
	for _, m := range p.content.Mutations {
		g, _ := p.source[m.Ordinal].keyGroup(t.M()) // the first cut has checked the key
		e, _ := t.Find(g)
		i := slices.IndexFunc(parts, func(q *part) bool { return q.shard == uint64(e.Shard) })
		if i < 0 {
			i = len(parts)
			add(e.Shard, g, g+1, &keelstatepb.WriteRequest{Ownership: p.content.Ownership})
		}
		q := parts[i]
		q.lo, q.hi = min(q.lo, g), max(q.hi, g+1)
		q.content.Mutations = append(q.content.Mutations, m)
	}
	// Each piece repeats the ownership, so their sizes may add up to more than was reserved.
	left := p.write.reserved
	for _, q := range parts {
		q.write.size = proto.Size(q.content)
		q.write.reserved = min(q.write.size, left)
		left -= q.write.reserved
	}
	parts[0].write.reserved += left
	return parts
}

// redirect sends a part that has no number and was not applied to its present shards.
func (c *Client) redirect(ctx context.Context, p *part, send func(context.Context, *part)) {
	t := c.topo.Load().table
	if p.divided(t) {
		c.finish(p.write, dividedError())
		return
	}
	p.write.next = p.recut(t)
	for _, q := range p.write.next {
		send(ctx, q)
	}
	close(p.write.done)
}

func (s *session) mapChanged() { signal(s.remap) }

// followMap replaces the lanes whose shard has vanished or has another range.
func (s *session) followMap() {
	defer s.client.wg.Done()
	for {
		select {
		case <-s.remap:
			s.drainOutdated()
			s.replaceOutdated()
		case <-s.ctx.Done():
			return
		}
	}
}

func (l *lane) outdated(t *keygroup.Table) bool {
	e, _ := t.Find(l.rng.Lo)
	return uint64(e.Shard) != l.shard || e.Range != l.rng
}

// drainOutdated stops the outdated lanes and waits briefly for their answers.
func (s *session) drainOutdated() {
	t := s.client.topo.Load().table
	lanes := slices.DeleteFunc(s.allLanes(), func(l *lane) bool { return !l.outdated(t) })
	for _, l := range lanes {
		l.mu.Lock()
		l.drained = make(chan struct{}, 1)
		l.breakLocked(false, 0)
		l.mu.Unlock()
	}
	ctx, cancel := context.WithTimeout(s.ctx, drainPatience)
	defer cancel()
	for _, l := range lanes {
		select {
		case <-l.drained:
		case <-ctx.Done():
		}
	}
}

// replaceOutdated moves the open writes of all outdated lanes to new ones in one step.
// So the first request to a merged shard already has the floor of both sides.
func (s *session) replaceOutdated() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.ended != nil {
		return
	}
	t := s.client.topo.Load().table
	fresh := make(map[uint64]*lane)
	for shard, l := range s.mu.lanes {
		if l.drained != nil || l.outdated(t) { // only this goroutine sets drained
			l.handOver(t, fresh)
			delete(s.mu.lanes, shard)
		}
	}
	for shard, l := range fresh {
		s.mu.lanes[shard] = l
		slices.SortStableFunc(l.window, func(a, b *write) int { return cmp.Compare(a.number, b.number) })
		l.sendAllLocked()
		l.mu.Unlock()
	}
	close(s.mu.remapped)
	s.mu.remapped = make(chan struct{})
}

// handOver ends the lane and continues its open writes in lanes of t. It adds those
// to fresh, locked.
func (l *lane) handOver(t *keygroup.Table, fresh map[uint64]*lane) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = errRemapped
	l.abandonLocked()
	for _, w := range slices.Clone(l.window) {
		switch {
		case w.resolved:
		case w.part.watermark(): // AdvanceWatermark repeats it
			l.resolveLocked(w, nil, l.outcomeOf(w, errRemapped))
		case w.part.divided(t) && !w.maybe:
			l.resolveLocked(w, nil, dividedError())
		default:
			w.next = w.part.recut(t)
			for _, p := range w.next {
				if fresh[p.shard] == nil {
					e, _ := t.Find(p.lo)
					to := newLane(l.session, e)
					to.settling, to.why = true, l.why
					to.mu.Lock()
					fresh[p.shard] = to
				}
				fresh[p.shard].adoptLocked(p, w, l.rng)
			}
			w.resolved = true
			close(w.done)
		}
	}
	l.window = nil
	close(l.space)
	l.space = make(chan struct{})
}

// adoptLocked takes p, which continues the write old of a lane with the range from.
func (l *lane) adoptLocked(p *part, old *write, from keygroup.Range) {
	w := p.write
	w.number, w.incarnation, w.sent, w.maybe = old.number, old.incarnation, old.sent, old.maybe
	w.piece = old.piece || len(old.next) > 1
	// After a merge the shard may have a record of the number from one side only.
	// A divided atomic write only asks for its outcome and leaves no record.
	merged := !from.ContainsRange(l.rng)
	w.gate = old.gate || merged && (w.maybe || w.piece) || p.hi > l.rng.Hi
	if w.gate {
		l.gates++
	}
	p.lane = l
	l.window = append(l.window, w)
}
