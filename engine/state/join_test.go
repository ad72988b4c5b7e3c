package state_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
	"github.com/keelstate/keelstate/keygroup"
)

// joinEnv is one key of a join, over a store that counts the entries that scans visit.
type joinEnv struct {
	target
	clockMs uint64
	visited int
	// written is what the last mutation counts towards the budget of its entry.
	written int
	// refreshes is what the leader sets from cluster version 5.
	refreshes bool
}

type visitCounter struct {
	engine.Reader
	visited *int
}

func (c visitCounter) Scan(f engine.FamilyID, lo, hi []byte, o engine.ScanOptions) engine.Iterator {
	return countedIterator{c.Reader.Scan(f, lo, hi, o), c.visited}
}

type countedIterator struct {
	engine.Iterator
	visited *int
}

func (it countedIterator) Next() bool {
	ok := it.Iterator.Next()
	if ok {
		*it.visited++
	}
	return ok
}

func newJoinEnv(t *testing.T, ttl state.TTL) *joinEnv {
	d := &state.Declaration{ID: 1, Keyspace: "k", Name: "j", Kind: state.KindMap, CodecVersion: 1,
		KeyType: keygroup.String, UserKeyType: keygroup.Bytes, ValueType: keygroup.Bytes, TTL: ttl}
	return &joinEnv{target: newEnv(t, 128, d).at(d, "key"), clockMs: 1000}
}

// try applies one join, and returns its pages after removing them.
func (j *joinEnv) try(op state.Op, records ...joinfmt.Record) (pages []byte, err error) {
	e := j.e
	e.Helper()
	e.seq++
	m := j.mutation(op)
	m.Value, m.Refreshes = binary.BigEndian.AppendUint64(make([]byte, 8), e.seq), j.refreshes
	for _, r := range records {
		m.Elements = append(m.Elements, r.Append(nil))
	}
	tx := engine.NewTxn(visitCounter{e.store, &j.visited}, func(engine.FamilyID) engine.MergeKind { return e.store.Families()[j.d.ID].Merge })
	if j.written, err = e.l.ApplyMeasured(tx, j.d, m, state.Stamp{Sequence: e.seq, ClockMs: j.clockMs}); err != nil {
		if tx.Batch().Len() != 0 {
			e.Fatalf("a refused join has written (ST4)")
		}
		return nil, err
	}
	if err := e.store.Write(tx.Batch()); err != nil {
		e.Fatalf("writing: %v", err)
	}
	remove, q := j.mutation(state.OpMapRemove), j.query(state.QueryGet)
	for page := 0; ; page++ {
		q.UserKey = joinfmt.PageKey(m.Value, page)
		a := e.read(j.d, q)
		if !a.Found {
			e.do(j.d, remove)
			return pages, nil
		}
		pages, remove.Entries = append(pages, a.Value...), append(remove.Entries, state.Entry{UserKey: q.UserKey})
	}
}

// send joins records in mutations of 100.
func (j *joinEnv) send(op state.Op, records ...joinfmt.Record) (pages []byte) {
	j.e.Helper()
	for batch := range slices.Chunk(records, 100) {
		p, err := j.try(op, batch...)
		if err != nil {
			j.e.Fatalf("joining: %v", err)
		}
		pages = append(pages, p...)
	}
	return pages
}

// plainKeys counts the left records that are not under hashed keys.
func (j *joinEnv) plainKeys() (n int) {
	it := j.e.store.Scan(j.d.ID, nil, nil, engine.ScanOptions{})
	defer it.Close()
	for it.Next() {
		if k, _ := j.e.l.ParseKey(state.KindMap, it.Key()); bytes.Compare(k.UserKey, joinfmt.PlainEnd(joinfmt.TagLeft)) < 0 {
			n++
		}
	}
	return n
}

func record(flags joinfmt.Flags, value any) joinfmt.Record {
	return joinfmt.Record{Flags: flags, Value: fmt.Append([]byte{}, value)}
}

func numbered(n int, flags joinfmt.Flags, value func(i int) int) []joinfmt.Record {
	records := make([]joinfmt.Record, n)
	for i := range records {
		records[i] = record(flags, value(i))
	}
	return records
}

func ascending(i int) int { return i }

func TestRetractionsReadInProportionToTheirNumber(t *testing.T) {
	const n = 3000
	shuffled := rand.New(rand.NewPCG(1, 2)).Perm(n)
	equal, descending := func(int) int { return 7 }, func(i int) int { return n - 1 - i }
	for _, c := range []struct {
		name              string
		stored, retracted func(int) int
		// partners are right records; with TTL, the left ones expire before they are retracted.
		partners []joinfmt.Record
		expired  bool
		left     int
	}{
		{name: "oldest first", stored: ascending, retracted: ascending},
		{name: "newest first", stored: ascending, retracted: descending},
		{name: "random", stored: ascending, retracted: func(i int) int { return shuffled[i] }},
		{name: "equal", stored: equal, retracted: equal},
		{name: "absent", stored: ascending, retracted: func(i int) int { return n + i }, left: n},
		{name: "inner partner", stored: ascending, retracted: descending, partners: numbered(1, joinfmt.Right, ascending), left: 1},
		{name: "outer partner", stored: ascending, retracted: descending, partners: numbered(1, joinfmt.Right|joinfmt.Outer, ascending), left: 1},
		{name: "expired", stored: ascending, retracted: descending, expired: true},
		{name: "expired and equal", stored: equal, retracted: equal, expired: true},
	} {
		for _, storedBy := range []state.Op{state.OpJoinHashed, state.OpJoin} {
			t.Run(fmt.Sprint(c.name, ", stored by ", storedBy), func(t *testing.T) {
				j := newJoinEnv(t, state.TTL{Version: 1, Ms: 60_000})
				j.send(storedBy, append(c.partners, numbered(n, joinfmt.Outer, c.stored)...)...)
				if j.visited = 0; c.expired {
					j.clockMs += 100_000
				}
				j.send(state.OpJoinHashed, numbered(n, joinfmt.Retract|joinfmt.Outer, c.retracted)...)
				if left := j.e.entriesInStore(j.d); j.visited > 4*n || left != c.left {
					t.Errorf("%d retractions visited %d entries, and left %d instead of %d", n, j.visited, left, c.left)
				}
			})
		}
	}
}

func TestRetractionsThatFindNothingReadNoPartner(t *testing.T) {
	j := newJoinEnv(t, state.TTL{})
	j.send(state.OpJoinHashed, numbered(500, joinfmt.Right|joinfmt.Outer, ascending)...)
	j.visited = 0
	if rows := j.send(state.OpJoinHashed, numbered(500, joinfmt.Retract, ascending)...); len(rows) > 0 || j.visited > 0 {
		t.Errorf("%d bytes of rows, %d entries visited", len(rows), j.visited)
	}
}

func TestHashedJoinGivesTheRowsOfThePlainOne(t *testing.T) {
	ttls := []state.TTL{{}, {Version: 1, Ms: 80}, {Version: 1, Ms: 80, ReturnExpired: true}, {Version: 1, Ms: 80, EventTime: true}}
	for seed := range 192 {
		rnd := rand.New(rand.NewPCG(uint64(seed), 0))
		plain, hashed := newJoinEnv(t, ttls[seed%4]), newJoinEnv(t, ttls[seed%4])
		outer := [2]joinfmt.Flags{joinfmt.Outer * joinfmt.Flags(seed/4%2), joinfmt.Outer * joinfmt.Flags(seed/8%2)}
		upgradeAt, values := seed/16%3*8, 1+rnd.IntN(6)
		for step := range 40 {
			retractions := rnd.IntN(100)
			records := make([]joinfmt.Record, 1+rnd.IntN(12))
			for i := range records {
				side := rnd.IntN(2)
				records[i] = joinfmt.Record{Flags: joinfmt.Flags(side) | outer[side], Value: make([]byte, rnd.IntN(values)),
					Timestamp: plain.clockMs - uint64(rnd.IntN(100))}
				if step >= upgradeAt/2 && rnd.IntN(100) < retractions+20 {
					records[i].Flags |= joinfmt.Retract
				}
			}
			op := state.OpJoinHashed
			if step < upgradeAt {
				op = state.OpJoin
			}
			if want, got := plain.send(state.OpJoin, records...), hashed.send(op, records...); !bytes.Equal(got, want) {
				t.Fatalf("seed %d, step %d: %v gives\n%x, want\n%x", seed, step, records, got, want)
			}
			now := plain.clockMs + uint64(rnd.IntN(20))
			for _, j := range []*joinEnv{plain, hashed} {
				if j.clockMs = now; j.d.TTL.EventTime {
					j.d.Expiry.Watermark = now
				}
			}
		}
	}
}

func TestPlainRecordsMoveInBoundedStepsAndKeepTheirAge(t *testing.T) {
	const n = joinfmt.MaxMovedRecords + 500
	plain, hashed := newJoinEnv(t, state.TTL{}), newJoinEnv(t, state.TTL{})
	both := func(op state.Op, records ...joinfmt.Record) {
		t.Helper()
		if !bytes.Equal(plain.send(state.OpJoin, records...), hashed.send(op, records...)) {
			t.Fatalf("other rows for %v", records[0])
		}
	}
	// Only the older of the two equal records has a row to retract, and only it moves.
	both(state.OpJoin, slices.Concat([]joinfmt.Record{record(joinfmt.Outer, "twice")}, numbered(n-2, 0, ascending), []joinfmt.Record{record(0, "twice")})...)
	both(state.OpJoinHashed, record(joinfmt.Retract, "absent"))
	if got := hashed.plainKeys(); got != 500 {
		t.Errorf("%d plain keys are left", got)
	}
	both(state.OpJoinHashed, record(joinfmt.Retract, "twice"))
	both(state.OpJoinHashed, record(joinfmt.Right, "partner"))

	large := newJoinEnv(t, state.TTL{})
	large.send(state.OpJoin, slices.Repeat([]joinfmt.Record{{Value: make([]byte, joinfmt.MaxRecordBytes)}}, 6)...)
	if large.send(state.OpJoinHashed, record(joinfmt.Retract, "absent")); large.plainKeys() != 2 {
		t.Errorf("%d large records have not moved", large.plainKeys())
	}
}

// Old logs are replayed, and released builds apply OpJoin too. The digest is of their result.
func TestPlainJoinKeepsItsEffect(t *testing.T) {
	j, rnd, digest := newJoinEnv(t, state.TTL{Version: 1, Ms: 300}), rand.New(rand.NewPCG(1, 0)), sha256.New()
	for range 300 {
		records := make([]joinfmt.Record, 1+rnd.Uint64()%8)
		for i := range records {
			records[i] = record(joinfmt.Flags(rnd.Uint64()%16), rnd.Uint64()%3)
		}
		j.clockMs += rnd.Uint64() % 30
		fmt.Fprintf(digest, "%x %d", j.send(state.OpJoin, records...), j.written)
		it := j.e.store.Scan(j.d.ID, nil, nil, engine.ScanOptions{})
		for it.Next() {
			fmt.Fprintf(digest, " %x %x", it.Key(), it.Value())
		}
		it.Close()
	}
	if got := fmt.Sprintf("%.16x", digest.Sum(nil)); got != "20fa97ce2905ac3693f0e43e69441892" {
		t.Errorf("the digest is %s", got)
	}
}

// A leader that has not seen the new cluster version yet still writes OpJoin.
func TestPlainJoinFindsHashedRecords(t *testing.T) {
	j := newJoinEnv(t, state.TTL{})
	j.send(state.OpJoinHashed, record(0, "a"))
	if j.send(state.OpJoin, record(joinfmt.Retract, "a")); j.e.entriesInStore(j.d) != 0 {
		t.Error("the record is still there")
	}
}

func TestRetractionComparesTheBytesBehindAHash(t *testing.T) {
	j := newJoinEnv(t, state.TTL{})
	wanted, other := record(joinfmt.Outer, "wanted"), record(0, "other")
	collision := j.mutation(state.OpMapPut)
	collision.Entries = []state.Entry{{UserKey: wanted.HashedKey(joinfmt.Arrival{}), Value: other.Append(nil)}}
	j.e.do(j.d, collision)
	j.send(state.OpJoinHashed, wanted)
	for _, want := range [][]byte{joinfmt.AppendRow(nil, wanted.Value, nil, true), nil} {
		if got := j.send(state.OpJoinHashed, record(joinfmt.Retract, "wanted")); !bytes.Equal(got, want) || j.e.entriesInStore(j.d) != 1 {
			t.Errorf("rows %x, want %x", got, want)
		}
	}
}

func TestRetractionThatMustMatchRefusesItsMutation(t *testing.T) {
	j := newJoinEnv(t, state.TTL{})
	must := record(joinfmt.Retract|joinfmt.MustMatch, "a")
	j.send(state.OpJoinHashed, record(0, "a"))
	_, err := j.try(state.OpJoinHashed, must, must)
	wantRefusal(t, err, base.ErrNotFound, "records[1]")
	j.send(state.OpJoinHashed, must, record(joinfmt.Retract, "a"), record(0, "a"), must)
	j.send(state.OpJoin, must)
}

// Replicas compact at different times, and must still refuse the same mutations.
func TestJoinBudgetDoesNotDependOnCompaction(t *testing.T) {
	var written []int
	for _, compacted := range []bool{false, true} {
		j := newJoinEnv(t, state.TTL{Version: 1, Ms: 100})
		j.send(state.OpJoinHashed, numbered(50, 0, ascending)...)
		if j.clockMs += 1000; compacted {
			j.clear()
		}
		j.send(state.OpJoinHashed, record(joinfmt.Right, "r"))
		written = append(written, j.written, j.e.entriesInStore(j.d))
	}
	if !slices.Equal(written[:2], written[2:]) || written[0] == 0 {
		t.Errorf("bytes and entries without and with compaction: %v", written)
	}
}
