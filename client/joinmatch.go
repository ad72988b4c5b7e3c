package keel

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
)

// The shard matches a retraction by its bytes, and with a schema an equal record may be
// stored under others. So a Joiner first guesses the bytes and has the shard check them.
// It reads the key's records only if that is refused.

// guessRetractions sends each retraction with its own bytes, or with those that a recent
// read of the key has shown.
func (b *joinBuffer) guessRetractions(k *joinKey) {
	k.wire, k.checked = b.toWire(k), false
	if read := b.recent.use(k.name, k.n); read != nil {
		read.match(k.wire)
	}
	for i, r := range k.records[:k.n] {
		if r.retract && b.reencode[r.side()] != nil {
			k.wire[i].MustMatch, k.checked = true, true
		}
	}
}

func (b *joinBuffer) toWire(k *joinKey) []*keelstatepb.JoinRecord {
	wire := make([]*keelstatepb.JoinRecord, k.n)
	for i, r := range k.records[:k.n] {
		wire[i] = r.toWire(b.kind)
	}
	return wire
}

// giveUpGuesses reports whether a part was refused for a wrong guess, or because the server
// or the cluster version has no checked join. All its checked keys are then read, because a
// refusal names only one. They keep their tickets, since an earlier attempt may have been applied.
func giveUpGuesses(keys []*joinKey, part PartResult) (gaveUp bool) {
	e := part.Err
	oldServer := errors.Is(e, ErrInvalid) && strings.HasSuffix(e.Field, ".op")
	oldCluster := errors.Is(e, ErrPrecondition) && e.Field == "cluster_version"
	if !errors.Is(e, ErrNotFound) && !oldServer && !oldCluster {
		return false
	}
	for _, i := range part.Ordinals {
		if k := keys[i]; k.checked {
			k.wire, k.checked, gaveUp = nil, false, true
		}
	}
	return gaveUp
}

// matchRetractions gives each retraction the bytes under which its record is stored.
func (b *joinBuffer) matchRetractions(ctx context.Context, k *joinKey) error {
	c, cl := b.state.client, k.state.cell(k.key)
	group, err := c.groupOf(ctx, &cl)
	if err != nil {
		return err
	}
	b.recent.forget(k.name)
	read := &keyRead{name: k.name}
	for side, reencode := range b.reencode {
		if reencode != nil {
			read.sides[side] = newStoredValues(reencode)
		}
	}
	scan := &keelstatepb.ScanRequest{State: cl.state, FilterKey: true, Key: cl.key, FilterNamespace: true, Namespace: cl.namespace, Peek: true}
	for item, err := range c.scanGroups(ctx, scan, group) {
		if err != nil {
			return err
		}
		userKey := item.GetEntry().GetUserKey()
		if len(userKey) > 0 && userKey[0] > joinfmt.TagRight {
			break
		}
		if r, err := joinfmt.ParseRecord(item.GetEntry().GetValue()); err == nil { // else the shard names the problem
			read.add(userKey, r)
		}
	}
	read.index()
	k.wire, read.credit = b.toWire(k), read.credit-k.n
	if read.match(k.wire) && read.credit > 0 {
		b.recent.keep(read)
	}
	return nil
}

// keyRead has the stored records of a key, for the sides that have a schema.
type keyRead struct {
	name    joinKeyName
	scanned []scannedRecord
	sides   [2]*storedValues
	// credit is how many more records of the key are guessed from this read. It starts as
	// the number that were read, so reading again costs no more than sending those did.
	credit int
}

type scannedRecord struct {
	joinfmt.Record
	arrival joinfmt.Arrival
}

func (read *keyRead) add(userKey []byte, r joinfmt.Record) {
	if read.credit++; read.sides[r.Flags&joinfmt.Right] != nil {
		arrival, _ := joinfmt.ParseRecordKey(userKey)
		read.scanned = append(read.scanned, scannedRecord{r, arrival})
	}
}

// index orders the scanned records by age, which the order of hashed keys is not.
func (read *keyRead) index() {
	slices.SortStableFunc(read.scanned, func(a, b scannedRecord) int { return a.arrival.Compare(b.arrival) })
	for _, r := range read.scanned {
		read.sides[r.Flags&joinfmt.Right].add(r.Value)
	}
	read.scanned = nil
}

// match applies records to the read, and reports whether a retraction got other bytes.
func (read *keyRead) match(wire []*keelstatepb.JoinRecord) (changed bool) {
	for _, r := range wire {
		side := read.sides[0]
		if r.Right {
			side = read.sides[1]
		}
		switch {
		case side == nil:
		case r.Retract:
			stored := side.take(r.Value)
			r.Value, changed = stored, changed || !slices.Equal(stored, r.Value)
		default:
			side.add(r.Value)
		}
	}
	return changed
}

// recentReads has the last reads that found records of another schema, since those keys
// probably have more. What is out of date here only makes a guess wrong.
type recentReads struct {
	mu    sync.Mutex
	reads []*keyRead
}

func (rr *recentReads) keep(read *keyRead) {
	rr.mu.Lock()
	defer rr.mu.Unlock()
	if rr.reads = append(rr.reads, read); len(rr.reads) > maxJoinLookups {
		rr.reads = slices.Delete(rr.reads, 0, 1)
	}
}

func (rr *recentReads) forget(name joinKeyName) {
	rr.mu.Lock()
	defer rr.mu.Unlock()
	rr.reads = slices.DeleteFunc(rr.reads, func(read *keyRead) bool { return read.name == name })
}

// use returns the read of a key for some more records, or nil.
func (rr *recentReads) use(name joinKeyName, records int) *keyRead {
	rr.mu.Lock()
	defer rr.mu.Unlock()
	for i, read := range rr.reads {
		if read.name == name {
			if read.credit -= records; read.credit <= 0 {
				rr.reads = slices.Delete(rr.reads, i, i+1)
			}
			return read
		}
	}
	return nil
}
