package owner

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

var rewrite = flag.Bool("rewrite", false, "rewrite golden files")

var (
	sampleOffsets = Partitions{"": {Next: 1}, "orders-10": {Next: 1 << 40}, "orders-2": {Next: 300}, "é": {Next: 7}}
	sampleRecord  = Record{Worker: 1<<64 - 1, Token: 3, Incarnation: 2, Step: 300, AcquiredMs: 1 << 41, CommittedMs: 1<<41 + 5,
		Label: "0 of 2", Position: []byte("p")}
)

func TestGoldenRecordAndOffsets(t *testing.T) {
	const file = "testdata/golden/v1/ownership.txt"
	got := fmt.Sprintf("record %x\noffsets %x\n", sampleRecord.Append(nil), sampleOffsets.Encode())
	if *rewrite {
		if err := os.WriteFile(file, []byte(got), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(file); err != nil || got != string(want) {
		t.Errorf("encoded as\n%s%v", got, err)
	}
	if offsets, err := ParsePartitions(sampleOffsets.Encode()); err != nil || !maps.Equal(offsets, sampleOffsets) {
		t.Errorf("got %v, %v", offsets, err)
	}
}

func TestDamageAndOtherVersionsAreNamed(t *testing.T) {
	whole := sampleRecord.Append(nil)
	for n := range whole {
		if _, err := ParseRecord(whole[:n]); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("cut at %d: %v", n, err)
		}
	}
	if _, err := ParseRecord([]byte{2}); !errors.Is(err, base.ErrFormatVersion) {
		t.Errorf("a record of version 2: %v", err)
	}
	for position, want := range map[string]error{"KSO\x03": base.ErrFormatVersion, "KSO": base.ErrInvalid,
		"lsn 7":            base.ErrInvalid,
		"KSO\x01\x01a\x00": base.ErrInvalid, "KSO\x01\x01b\x01\x01a\x01": base.ErrInvalid, "KSO\x01\x01a": base.ErrInvalid} {
		if _, err := ParsePartitions([]byte(position)); !errors.Is(err, want) {
			t.Errorf("%q: %v", position, err)
		}
	}
}

// A rollback takes tokens back, so the same token may be given again.
func TestOnlyTheWorkerOfThisIncarnationIsAdmitted(t *testing.T) {
	var r Record
	first, second := &Claim{Worker: 1, Token: 5}, &Claim{Worker: 2, Token: 5}
	want := func(what string, err, condition error) {
		t.Helper()
		if !errors.Is(err, condition) {
			t.Errorf("%s: %v", what, err)
		}
	}
	want("before an acquisition", r.Admit(first, 0, 0, 0), base.ErrFenced)
	want("a reload without an acquisition", r.MayAcquire(&Claim{Worker: 1, Token: 5, Step: 1}, 0, 0), base.ErrFenced)
	want("the first acquisition", r.MayAcquire(first, 0, 0), nil)
	r.Acquire(first, "first", 0, 10)
	r.Step, r.Position = 4, []byte("p")
	want("the same again", r.MayAcquire(first, 0, 0), nil)
	r.Acquire(first, "first", 0, 20)
	want("its write", r.Admit(first, 0, 4, 0), nil)
	want("a write at another step", r.Admit(first, 0, 3, 0), base.ErrPosition)
	want("another worker with its token", r.MayAcquire(second, 0, 0), base.ErrFenced)
	want("that one's write", r.Admit(second, 0, 4, 0), base.ErrFenced)
	want("its write in the next incarnation", r.Admit(first, 0, 4, 1), base.ErrFenced)
	want("its acquisition there", r.MayAcquire(first, 0, 1), base.ErrFenced)
	second.Token++
	want("a higher token", r.MayAcquire(second, 0, 1), nil)
	if r.Acquire(second, "second", 1, 30); r.Step != 0 || string(r.Position) != "p" || r.AcquiredMs != 30 {
		t.Errorf("%+v", r)
	}
}

func FuzzRecordAndOffsets(f *testing.F) {
	f.Add(sampleRecord.Append(nil))
	f.Add(sampleOffsets.Encode())
	f.Add(sampleMarks.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := ParseRecord(b); err == nil && !bytes.Equal(r.Append(nil), b) {
			t.Errorf("the record %x encodes again as %x", b, r.Append(nil))
		}
		if o, err := ParsePartitions(b); err == nil && len(b) > 0 && !bytes.Equal(o.Encode(), b) {
			t.Errorf("the offsets %x encode again as %x", b, o.Encode())
		}
	})
}
