package broadcast

import (
	"bytes"
	"errors"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

func skippedStore(t testing.TB) *Store {
	s := New(Options{})
	put(t, s, "a", "before")
	for index, to := range []base.Revision{1 << 32, 5} { // the second changes nothing
		if _, err := s.Apply(uint64(index+2), EncodeSkip(to)); err != nil {
			t.Fatal(err)
		}
	}
	put(t, s, "b", "after")
	return s
}

func TestSkipRaisesTheRevisionAndSurvivesASnapshot(t *testing.T) {
	s := skippedStore(t)
	if _, err := s.Changes("", 1, 1<<32+1); !errors.Is(err, base.ErrCompacted) {
		t.Errorf("the changes across the skip: %v", err)
	}
	if changes, err := s.Changes("", 1<<32, 1<<32+1); err != nil || len(changes) != 1 {
		t.Errorf("the changes after the skip: %v, %v", changes, err)
	}
	back := New(Options{})
	if err := back.Restore(bytes.NewReader(golden(t, "testdata/golden/v2/snapshot.bin", snapshotBytes(t, s)))); err != nil {
		t.Fatal(err)
	}
	if v := back.Snapshot(); v.Revision() != 1<<32+1 || v.Get("a").ModRevision != 1 || v.Get("b").ModRevision != 1<<32+1 {
		t.Errorf("restored at revision %d", v.Revision())
	}
}

func TestSkipGolden(t *testing.T) {
	c, err := DecodeCommand(golden(t, "testdata/golden/v2/command-skip.bin", EncodeSkip(1<<32)))
	if err != nil || c.Kind != CommandSkip || c.Skip != 1<<32 {
		t.Fatalf("%+v, %v", c, err)
	}
}
