package keel

import (
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

// Finds records that a source has delivered twice within one batch. Offsets that go back do not
// prove that: a job may add its records key by key, or in one pass per state. So a pass counts as a
// redelivery only if it repeats every record that it goes back over. See docs/ownership.md.

// pass is a run of ascending offsets of one partition that began by going back.
type pass struct {
	// seen is the offset after the highest one before the pass, and next that after its own last.
	seen, next uint64
}

// passOf returns the pass that an offset belongs to, or nil for the first one of its partition.
// seen is the offset after the highest one so far.
func (o *ownedBatch) passOf(partition string, offset, seen uint64) *pass {
	p := o.passes[partition]
	if p == nil && offset+1 >= seen {
		return nil
	}
	if p == nil || offset+1 < p.next {
		if o.passes == nil {
			o.passes = map[string]*pass{}
		}
		p = &pass{seen: seen}
		o.passes[partition] = p
	}
	p.next = offset + 1
	return p
}

// absorbsRepeats reports whether adding an element again changes nothing under a function.
func absorbsRepeats(function string) bool {
	return slices.Contains([]string{"min", "max", "first", "last", "bit-and", "bit-or", "distinct"}, function)
}

// delivery is what one pass does for one record.
type delivery struct {
	record
	ordinals []int
	// exact is the encoded mutations, and loose the same without what a job computes from the
	// state or the clock.
	exact, loose []byte
	// accumulates says that applying the mutations twice differs from applying them once.
	accumulates bool
}

func (d *delivery) add(ordinal int, m *Mutation) {
	d.ordinals = append(d.ordinals, ordinal)
	w := copyMutation(m.pb, 0)
	if w.Op == keelstatepb.MutationOp_MUTATION_OP_JOIN {
		w.Value = nil // a random ticket
	}
	d.exact = appendEncoded(d.exact, w)
	switch w.Op {
	case keelstatepb.MutationOp_MUTATION_OP_VALUE_PUT, keelstatepb.MutationOp_MUTATION_OP_LIST_UPDATE,
		keelstatepb.MutationOp_MUTATION_OP_TIMER_SET, keelstatepb.MutationOp_MUTATION_OP_TIMER_DELETE:
		w.Value, w.Elements, w.TimeMs = nil, nil, nil
	case keelstatepb.MutationOp_MUTATION_OP_MAP_PUT:
		w.Entries = nil
		for _, e := range m.pb.Entries {
			w.Entries = append(w.Entries, &keelstatepb.MapEntry{UserKey: e.UserKey})
		}
	case keelstatepb.MutationOp_MUTATION_OP_CLEAR, keelstatepb.MutationOp_MUTATION_OP_MAP_REMOVE,
		keelstatepb.MutationOp_MUTATION_OP_MAP_REMOVE_RANGE, keelstatepb.MutationOp_MUTATION_OP_LIST_KEEP_LAST,
		keelstatepb.MutationOp_MUTATION_OP_ADVANCE:
	default:
		d.accumulates = d.accumulates || !m.absorbed
	}
	d.loose = appendEncoded(d.loose, w)
}

func appendEncoded(dst []byte, m *keelstatepb.Mutation) []byte {
	encoded, _ := proto.Marshal(m) // a mutation that cannot be encoded fails when it is sent
	return append(binary.AppendUvarint(dst, uint64(len(encoded))), encoded...)
}

// deliveries groups the mutations that are to be sent by pass, each in order.
func (o *ownedBatch) deliveries(sent []Mutation) (passes [][]*delivery) {
	newest := map[string]int{} // the index in passes, by partition
	for i, from := range o.records {
		if sent[i].pb == nil || o.passes[from.partition] == nil || from.next == 0 {
			continue
		}
		at, known := newest[from.partition]
		if !known || passes[at][0].pass != from.pass {
			at, passes = len(passes), append(passes, nil)
			newest[from.partition] = at
		}
		if n := len(passes[at]); n == 0 || passes[at][n-1].next != from.next {
			passes[at] = append(passes[at], &delivery{record: from})
		}
		passes[at][len(passes[at])-1].add(i, &sent[i])
	}
	return passes
}

// repeats returns the mutations of redelivered records that are safe to leave out, because a job
// that gave them twice on purpose gets the same result. It refuses other redeliveries.
func (o *ownedBatch) repeats(sent []Mutation) (ordinals []int, err error) {
	if o.passes == nil {
		return nil, nil
	}
	type effect struct {
		source    sourceOffset
		mutations string
	}
	exact, loose := map[effect]bool{}, map[effect]bool{}
	for _, all := range o.deliveries(sent) {
		var again []int
		first, repeated, same, accumulates := all[0], true, true, false
		for _, d := range all {
			e, l := effect{d.sourceOffset, string(d.exact)}, effect{d.sourceOffset, string(d.loose)}
			if d.pass != nil && d.next <= d.pass.seen {
				again = append(again, d.ordinals...)
				repeated, same, accumulates = repeated && loose[l], same && exact[e], accumulates || d.accumulates
			}
			exact[e], loose[l] = true, true
		}
		switch {
		case len(again) == 0 || !repeated:
		case same && !accumulates:
			ordinals = append(ordinals, again...)
		case accumulates || first.pass.next > first.pass.seen:
			e := invalid("offset", fmt.Sprintf("partition %.100q goes back to %d and repeats records of the same "+
				"batch; leave out what the source delivers twice, or give all mutations of a record in consecutive "+
				"calls, and call Reload before you read again", first.partition, first.next-1))
			e.Ordinal = again[0]
			return nil, e
		}
	}
	return ordinals, nil
}
