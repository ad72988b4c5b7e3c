package keel

import (
	"testing"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// Each piece repeats the positions, so together the pieces are larger than the write was.
func TestPiecesOfAnOwnedWriteFreeWhatItReserved(t *testing.T) {
	const groups, limit = 4, 1 << 20
	p := &part{hi: groups, content: &keelstatepb.WriteRequest{Ownership: &keelstatepb.Ownership{Positions: [][]byte{make([]byte, 1000)}}}}
	for g := range keygroup.Group(groups) {
		p.source = append(p.source, Mutation{cell: cell{group: &g}})
		p.content.Mutations = append(p.content.Mutations, &keelstatepb.Mutation{Ordinal: uint32(g)})
	}
	c := &Client{bytes: semaphore.NewWeighted(limit)}
	if e := c.reserve(t.Context(), p); e != nil {
		t.Fatal(e)
	}
	parts := []*part{p}
	for _, width := range []keygroup.Group{2, 1} {
		var entries []keygroup.Entry
		for lo := keygroup.Group(0); lo < groups; lo += width {
			entries = append(entries, keygroup.Entry{Shard: base.GroupID(lo + 1), Epoch: 1, Range: keygroup.Range{Lo: lo, Hi: lo + width}})
		}
		table, err := keygroup.NewTable(groups, 1, entries)
		if err != nil {
			t.Fatal(err)
		}
		var pieces []*part
		for _, p := range parts {
			pieces = append(pieces, p.recut(table)...)
		}
		parts = pieces
	}
	if len(parts) != groups {
		t.Fatalf("%d pieces, want %d", len(parts), groups)
	}
	for i, p := range parts {
		if want := proto.Size(p.content); p.write.size < want {
			t.Errorf("piece %d counts as %d bytes of a message, but has %d", i, p.write.size, want)
		}
		c.finish(p.write, nil)
	}
	if !c.bytes.TryAcquire(limit) {
		t.Error("bytes are still reserved")
	}
}
