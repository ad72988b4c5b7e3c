package job

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"
)

const phoenix = "2001/01/01 00:47,66,1750,PHX,LAS\n"

func countInto(t *testing.T, s *fakeStore, text string) *Counters {
	t.Helper()
	var c Counters
	if err := start(t.Context(), t, text, s, Options{Run: "new"}, &c); err != nil {
		t.Fatal(err)
	}
	return &c
}

func TestUntidyInputGivesTheCleanReport(t *testing.T) {
	s := newFake(1, 0)
	countInto(t, s, "Report;;\r;;\rDATE; Delay;distance;origin;destination\r2001-01-01T00:47:00;66.0;1750,0; PHX ;las\r;;;;\r2001/1/1 0:47;66;1750;phx.;ＬＡＳ\r")
	if report, days := singlePass(t, header+phoenix+phoenix); reportOf(t, s) != report || daysOf(t, s) != days {
		t.Errorf("got\n%s%s", reportOf(t, s), daysOf(t, s))
	}
}

func TestReportsHoldNoFormulas(t *testing.T) {
	s := newFake(1, 0)
	countInto(t, s, header+"2001/01/01 00:47,-5,1,=1+1,@A1\n")
	want := reportColumns + "\n'=1+1,1,1,-5,-5.000,1,2001/01/01 00:47,0,'@A1\n" + daysColumns + "\n'=1+1,2001/01/01,1\n"
	if got := reportOf(t, s) + daysOf(t, s); got != want {
		t.Errorf("got\n%s", got)
	}
}

// The first release hashed the first two lines and kept the spaces of an origin.
func TestPositionsOfTheFirstReleaseResume(t *testing.T) {
	padded := strings.Replace(phoenix, "PHX", " PHX", 1)
	for _, start := range []string{header + padded, "\ufeff" + header + padded, header + ",,,,\n"} {
		sum := sha256.Sum256([]byte(strings.TrimSuffix(start, "\n")))
		s := newFake(1, 0)
		if err := s.Claim(t.Context(), " PHX", nil, Position{Run: "old", Source: fmt.Sprintf("%x", sum[:8]), Line: 4}); err != nil {
			t.Fatal(err)
		}
		if n := countInto(t, s, start+"\n"+padded+padded).Acked.Load(); n != 1 {
			t.Errorf("%q: counted %d rows, want only line 5", start, n)
		}
	}
}

func TestTitleAndBlankRowsDoNotConfusePositions(t *testing.T) {
	for first, second := range map[string]string{
		header + phoenix:            "Title\n" + header + phoenix,
		header + ",,,,\n" + phoenix: header + ",,,,\n" + strings.Replace(phoenix, "66", "67", 1),
	} {
		s := newFake(1, 0)
		countInto(t, s, first)
		var other *OtherInput
		if err := start(t.Context(), t, second, s, Options{Run: "second"}, &Counters{}); !errors.As(err, &other) {
			t.Errorf("%q after %q: %v", second, first, err)
		}
	}
}
