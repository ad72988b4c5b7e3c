package raftfsm

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

func TestATailKeepsItsOrderOnDiskAndNoticesEveryDamagedByte(t *testing.T) {
	var q tailQueue
	create := func() (TailFile, error) { return os.CreateTemp(t.TempDir(), "tail") }
	defer q.discard()
	var want []string
	describe := func(b *tailBatch) string {
		return fmt.Sprintf("%d %d %d %x", b.index, len(b.decls), b.data.Len(), b.data.Bytes())
	}
	for i := range 8 {
		b := tailBatch{index: uint64(i), decls: []declarations{{1: nil}, {1: nil, 2: nil}}[i/5]}
		b.data.Put(1, []byte{byte(i)}, make([]byte, i))
		b.data.Delete(1, []byte("gone"))
		q.push(&b)
		if want = append(want, describe(&b)); i%3 == 2 {
			if err := q.spill(create); err != nil {
				t.Fatal(err)
			}
		}
	}
	read := func() (got []string, err error) {
		err = q.each(func(b *tailBatch) error {
			got = append(got, describe(b))
			return nil
		})
		return got, err
	}
	if got, err := read(); err != nil || !slices.Equal(got, want) {
		t.Fatalf("%q, %v; want %q", got, err, want)
	}
	flip := func(at int64) {
		var b [1]byte
		_, err := q.file.ReadAt(b[:], at)
		b[0] ^= 0x80
		if _, other := q.file.WriteAt(b[:], at); errors.Join(err, other) != nil {
			t.Fatal(err, other)
		}
	}
	for at := range q.spilled {
		flip(at)
		if got, err := read(); !errors.Is(err, base.ErrCorrupt) || !slices.Equal(got, want[:len(got)]) {
			t.Errorf("with byte %d damaged: %q, %v", at, got, err)
		}
		flip(at)
	}
}
