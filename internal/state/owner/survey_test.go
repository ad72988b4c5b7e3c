package owner

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

var sampleMarks = Partitions{"a": {Next: 300}, "b": {Watermark: 1}, "c": {Scope: Scope{0, MaxGroups}},
	"é": {Next: 7, Watermark: 1<<41 + 1, Idle: true, Scope: Scope{64, 128}}}

func TestGoldenWatermarksAndScopes(t *testing.T) {
	const file = "testdata/golden/v2/ownership.txt"
	got := fmt.Appendf(nil, "offsets %x\n", sampleMarks.Encode())
	if *rewrite && os.WriteFile(file, got, 0o600) != nil {
		t.Fatal("cannot write", file)
	}
	want, err := os.ReadFile(file)
	parsed, bad := ParsePartitions(sampleMarks.Encode())
	if err = errors.Join(err, bad); err != nil || string(got) != string(want) || !maps.Equal(parsed, sampleMarks) {
		t.Errorf("encoded as %s and read as %v: %v", got, parsed, err)
	}
	for _, marks := range []string{"", "\x00", "\x01", "\x0a", "\x04\x02\x02", "\x04\x00\x81\x80\x02",
		"\x01\xff\xff\xff\xff\xff\xff\x7f"} {
		if _, err := ParsePartitions([]byte("KSO\x02\x01a\x01" + marks)); !errors.Is(err, base.ErrInvalid) {
			t.Errorf("%q: %v", marks, err)
		}
	}
}

// The Python client's tests read the same cases.
func TestTheWatermarkOfKeyGroups(t *testing.T) {
	var cases []struct {
		Name   string
		Want   uint64
		Groups []Partitions
	}
	text, err := os.ReadFile("testdata/watermarks.json")
	if err = errors.Join(err, json.Unmarshal(text, &cases)); err != nil {
		t.Fatal(err)
	}
	for _, c := range cases {
		s := Survey{Groups: map[uint32]Partitions{}}
		for group, ps := range c.Groups {
			s.Groups[uint32(group)] = ps
			s.Scopes.Add(ps)
		}
		if got := s.Watermark(); got != c.Want {
			t.Errorf("%s: got %d, want %d", c.Name, got, c.Want)
		}
	}
}
