package feed

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"reflect"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

var rewrite = flag.Bool("rewrite", false, "rewrite golden files")

var (
	sampleCursor = Cursor{Cluster: "c1", Incarnation: 2, Feed: 300,
		Runs: Runs{{Lo: 3, Hi: 5, Sequence: 1 << 40}, {Lo: 5, Hi: 6, Phase: Partial}, {Lo: 6, Hi: 200, Phase: Unread}, {Lo: 200, Hi: 256, Phase: Oldest}}}
	sampleChanges = []Change{
		{Op: Set, Key: []byte("k"), Value: []byte("v"), Expires: 1 << 41},
		{Op: Clear, Key: []byte{}, Namespace: []byte{}},
		{Op: Append, Key: []byte("k"), Namespace: []byte("n"), Value: []byte{}},
		{Op: Put, Key: []byte("k"), UserKey: []byte("u"), Value: []byte{}, Null: true},
		{Op: Remove, Key: []byte("k"), UserKey: []byte("u")},
		{Op: RemoveRange, Key: []byte("k"), UserKey: []byte{}, Upper: []byte("z")},
		{Op: DropFirst, Key: []byte("k"), Count: 300},
		{Op: KeepLast, Key: []byte("k")},
	}
)

func sampleRow() []byte {
	row := Row{Total: 1000, ClockMs: 1 << 41}
	for _, c := range sampleChanges {
		row.Changes = c.Append(row.Changes)
	}
	return row.Append(nil)
}

func changesOf(b []byte) (changes []Change, row Row, err error) {
	if row, err = ParseRow(b); err == nil {
		err = row.Each(func(c Change) { changes = append(changes, c) })
	}
	return changes, row, err
}

func TestGoldenRowCursorAndSettings(t *testing.T) {
	const file = "testdata/golden/v1/feed.txt"
	settings, err := Requested(0, 0)
	got := fmt.Sprintf("row %x\ncursor %s\nstate %s %s\n", sampleRow(), &sampleCursor, Name(7), settings.Params())
	if *rewrite {
		err = os.WriteFile(file, []byte(got), 0o600)
	}
	if want, readErr := os.ReadFile(file); errors.Join(err, readErr) != nil || got != string(want) {
		t.Errorf("encoded as\n%s%v", got, errors.Join(err, readErr))
	}
	if changes, _, err := changesOf(sampleRow()); err != nil || !reflect.DeepEqual(changes, sampleChanges) {
		t.Errorf("got %+v, %v", changes, err)
	}
	if c, err := ParseCursor(sampleCursor.String()); err != nil || !reflect.DeepEqual(c, sampleCursor) {
		t.Errorf("got %+v, %v", c, err)
	}
	if _, err := ParseRow([]byte{2}); !errors.Is(err, base.ErrFormatVersion) {
		t.Errorf("a row of version 2: %v", err)
	}
	if _, _, err := changesOf(sampleRow()[:len(sampleRow())-1]); !errors.Is(err, base.ErrCorrupt) {
		t.Errorf("a row that was cut: %v", err)
	}
}

func TestEveryCutAndFlippedBitOfACursorIsRefused(t *testing.T) {
	text := sampleCursor.String()
	for i := range text {
		if _, err := ParseCursor(text[:i]); !errors.Is(err, base.ErrInvalid) {
			t.Errorf("cut at %d: %v", i, err)
		}
		for bit := range 8 {
			flipped := []byte(text)
			flipped[i] ^= 1 << bit
			if _, err := ParseCursor(string(flipped)); !errors.Is(err, base.ErrInvalid) && !errors.Is(err, base.ErrUnsupported) {
				t.Errorf("%q: %v", flipped, err)
			}
		}
	}
}

func TestRunsFollowAnArray(t *testing.T) {
	const groups = 12
	rnd, runs := rand.New(rand.NewPCG(1, 1)), Runs{{Hi: groups}}
	var want [groups]uint64
	for range 500 {
		lo := rnd.Uint32N(groups)
		part := Run{Lo: lo, Hi: lo + 1 + rnd.Uint32N(groups-lo), Sequence: rnd.Uint64N(3)}
		runs = runs.With(Runs{part})
		var expected Runs
		for g := range uint32(groups) {
			if g >= part.Lo && g < part.Hi {
				want[g] = part.Sequence
			}
			expected = expected.Add(Run{Lo: g, Hi: g + 1, Sequence: want[g]})
		}
		if !reflect.DeepEqual(runs, expected) || !runs.Cover(0, groups) || runs.Cover(0, groups+1) {
			t.Fatalf("got %v, want %v", runs, expected)
		}
	}
}

// The input is also tried under a good checksum, which the fuzzer would never find.
func FuzzCursor(f *testing.F) {
	body, _ := base64.RawURLEncoding.DecodeString(sampleCursor.String()[len(cursorPrefix):])
	f.Add(body[:len(body)-crc32.Size])
	f.Add([]byte(sampleCursor.String()))
	f.Fuzz(func(t *testing.T, b []byte) {
		sealed := binary.BigEndian.AppendUint32(bytes.Clone(b), crc32.ChecksumIEEE(b))
		for _, text := range []string{string(b), cursorPrefix + base64.RawURLEncoding.EncodeToString(sealed)} {
			c, err := ParseCursor(text)
			if err != nil {
				if e, ok := errors.AsType[*base.Error](err); !ok || e.Field != "cursor" || e.Hint == "" {
					t.Fatalf("%q: %v", text, err)
				}
				continue
			}
			again, err := ParseCursor(c.String())
			if hi := c.Runs[len(c.Runs)-1].Hi; err != nil || !reflect.DeepEqual(c, again) || !c.Runs.Cover(c.Runs[0].Lo, hi) || hi > maxGroups {
				t.Fatalf("%q is %+v: %v", text, c, err)
			}
		}
	})
}

func FuzzRow(f *testing.F) {
	f.Add(sampleRow())
	f.Add([]byte("86400000,1073741824"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := ParseParams(1, string(b)); err == nil && s.Params() != string(b) {
			t.Fatalf("%q encodes again as %q", b, s.Params())
		}
		changes, row, err := changesOf(b)
		row.Changes = nil
		for _, c := range changes {
			row.Changes = c.Append(row.Changes)
		}
		if err == nil && !bytes.Equal(row.Append(nil), b) {
			t.Fatalf("%x encodes again as %x", b, row.Append(nil))
		}
	})
}
