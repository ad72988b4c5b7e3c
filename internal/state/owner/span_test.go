package owner

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

var sampleSpan = Span{Partition: "orders-3", Lo: 32, Hi: 300, Stamp: 1<<64 - 1, Next: 1 << 40, Watermark: 1 << 41,
	Reached: 1<<41 - 5, Idle: true, Starved: true, Source: "id", Label: "pid 7", CommittedMs: 1<<41 + 5, Epoch: 200,
	Timers: TimerSets("").With(7).With(300)}

func TestGoldenSpan(t *testing.T) {
	const file = "testdata/golden/v1/span.txt"
	plain := sampleSpan
	plain.Epoch, plain.Timers = 0, ""
	whole := sampleSpan.Append(nil)
	got := fmt.Appendf(nil, "span %x\nfull %x\n", plain.Append(nil), whole)
	if *rewrite {
		if err := os.WriteFile(file, got, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(file); err != nil || !bytes.Equal(got, want) {
		t.Errorf("encoded as %s%v", got, err)
	}
	if s, err := ParseSpan(whole); s != sampleSpan {
		t.Errorf("got %+v, %v", s, err)
	}
	for n := range whole {
		if _, err := ParseSpan(whole[:n]); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("cut at %d: %v", n, err)
		}
	}
	if _, err := ParseSpan([]byte{2}); !errors.Is(err, base.ErrFormatVersion) {
		t.Errorf("version 2: %v", err)
	}
}

func TestOnlyAGapAboveASpanIsALoss(t *testing.T) {
	for stored, want := range map[Span]bool{{Lo: 0, Hi: 4}: true, {Lo: 4, Hi: 8}: false, {Lo: 0, Hi: 8}: false} {
		if _, lost := Tile("p", []Span{stored}, []uint32{2, 6}, 8); lost != want {
			t.Errorf("%+v: %v", stored, lost)
		}
	}
}

func TestJobsWatermarkIsThatOfTheKeyGroupWhichKnowsLeast(t *testing.T) {
	ss := Spans{"a": {{Hi: 4, Reached: 9}, {Lo: 4, Hi: 8, Reached: 3}}, "b": {{Hi: 8, Reached: 5}}}
	if got := ss.Reached(8); got != 5 {
		t.Errorf("got %d", got)
	}
}

func FuzzSpan(f *testing.F) {
	f.Add(sampleSpan.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := ParseSpan(b); err == nil && !bytes.Equal(s.Append(nil), b) {
			t.Errorf("%x encodes again as %x", b, s.Append(nil))
		}
	})
}
