package flinkfmt

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/keelstate/keelstate/internal/base"
)

const jobID = "000000000000000f00000000000000f1"

// The Flink backend's PointFormatsTest writes this file.
func golden(t testing.TB) []byte {
	text, err := os.ReadFile("testdata/golden/v1/record.txt")
	if err != nil {
		t.Fatal(err)
	}
	raw, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

func sealed(raw []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clone(raw), crc32.Checksum(raw, crc32.MakeTable(crc32.Castagnoli)))
}

func TestGoldenRecord(t *testing.T) {
	want := &Record{JobName: "orders €", Cluster: "cluster", Incarnation: 3, Checkpoint: 17, Start: true,
		Predecessor: new(uint64(0xfe)), Origins: []uint64{5, 1<<64 - 1}, TimesMs: []uint64{2000, 1000}, Partitions: 9,
		MetadataBytes: 300, Keep: 2, RetainedCheckpoints: 4, IntervalMs: 60_000, CheckpointIntervalMs: 10_000,
		ExpiryMs: 604_800_000}
	if got, err := ParseRecord(golden(t)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestDamagedOrNewerRecordIsRefused(t *testing.T) {
	good := golden(t)
	for i := range good {
		flipped := slices.Clone(good)
		flipped[i] ^= 0x10
		for _, raw := range [][]byte{flipped, good[:i]} {
			if _, err := ParseRecord(raw); !errors.Is(err, base.ErrCorrupt) {
				t.Fatalf("at byte %d: %v", i, err)
			}
		}
	}
	good[len(magic)]++
	if _, err := ParseRecord(sealed(good[:len(good)-crc32.Size])); !errors.Is(err, base.ErrFormatVersion) {
		t.Error(err)
	}
}

func FuzzRecord(f *testing.F) {
	good := golden(f)
	f.Add(good[:len(good)-crc32.Size])
	f.Fuzz(func(t *testing.T, raw []byte) {
		r, err := ParseRecord(sealed(raw))
		if err == nil && (len(r.TimesMs) == 0 || !utf8.ValidString(r.JobName)) {
			t.Fatalf("%+v", r)
		}
		if err != nil && !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrFormatVersion) {
			t.Fatal(err)
		}
	})
}

func TestLabels(t *testing.T) {
	const task = ", operator Window 0123456789abcdef0123456789abcdef, subtask 1/2"
	forged := "x 11111111111111111111111111111111, resume point of checkpoint 1\n"
	for text, want := range map[string]Label{
		"job a b " + jobID + task:                                {JobName: "a b"},
		"job  " + jobID + task + ", checkpoint 12":               {Checkpoint: 12},
		"job a " + jobID + task + ", savepoint":                  {JobName: "a"},
		"job a " + jobID + task + ", without resume points":      {JobName: "a", WithoutPoints: true},
		"job a " + jobID + ", resume point of checkpoint 7":      {JobName: "a", Checkpoint: 7, Point: true},
		"job " + forged + " " + jobID + task + ", checkpoint 12": {JobName: forged, Checkpoint: 12},
	} {
		want.JobID = jobID
		if got, ok := ParseLabel(text); !ok || got != want {
			t.Errorf("%q: %+v", text, got)
		}
	}
	for _, text := range []string{"", "job billing, checkpoint 1", "reader of checkpoint 3", "job a " + jobID} {
		if got, ok := ParseLabel(text); ok {
			t.Errorf("%q: %+v", text, got)
		}
	}
}

func TestPathAndTag(t *testing.T) {
	if got := Path("a b*", "é~+.x_-", jobID, "p"); got != "keel:/resume/a%20b%2A/%C3%A9%7E%2B.x_-/"+jobID+"/p" {
		t.Error(got)
	}
	if got := Tag(jobID); got != 0xfe {
		t.Errorf("%x", got)
	}
}
