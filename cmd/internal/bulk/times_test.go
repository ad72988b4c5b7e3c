package bulk

import (
	"fmt"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

func TestTimesOfTimers(t *testing.T) {
	paris, err := time.LoadLocation("Europe/Paris")
	if err != nil {
		t.Fatal(err)
	}
	const noon = "=1769860800000 "
	none, seconds, local := Times{}, Times{Unit: time.Second}, Times{Zone: paris}
	timers := keel.Declaration{Kind: keel.KindEventTimers, KeyType: keygroup.String, ValueType: keygroup.Int64}
	for _, c := range []struct {
		text  string
		times Times
		want  string
	}{
		{"1769860800000", none, noon}, {"2026-01-31T12:00:00Z", none, noon}, {"2026-01-31t12:00z", local, noon},
		{"2026-01-31T17:30:00+05:30", seconds, noon}, {"2026-01-31 07:00:00-05", none, noon},
		{"2026-01-31 12:00:00.250999 UTC", none, "=1769860800250 "}, {"1970-01-21T00:00:00Z", none, "=1728000000 "},
		{"1769860800", seconds, noon}, {"1769860800.25", seconds, "=1769860800250 "},
		{"1769860800000999", Times{Unit: time.Microsecond}, noon},
		{"1769860800", Times{Unit: time.Millisecond}, "=1769860800 "},
		{"1769860800", none, "as seconds it would be 2026-01-31T12:00:00Z"},
		{"1769860800000000", none, "--time-unit"}, {"1769860800.5", none, "--time-unit"},
		{"1769860800000", seconds, "9999"}, {"NaN", seconds, "9999"}, {"1.77E+09", seconds, "rounded"},
		{"2026-01-31 13:00", local, noon}, {"2026-01-31", Times{Zone: time.UTC}, "=1769817600000 "},
		{"2026-01-31 13:00", none, "--time-zone"}, {"2026-03-29 02:30", local, "skip or repeat"},
		{"2026-10-25 02:30", local, "skip or repeat"}, {"2026-31-01T00:00:00Z", none, "no such time"},
		{"20260131", local, "is no date"}, {"46053", none, "which is 1970"}, {"20260131130000", none, "which is 2612"},
		{"01/02/2026", none, "like 2026-01-31T12:00:00Z"}, {"1969-12-31T23:59:59Z", none, "from 1970"},
	} {
		var doubt string
		columns := Columns{Times: c.times, doubtUnit: func(text string) { doubt = text }}
		fromCSV, _, _ := csvRecords(strings.NewReader("key,value\na, "+c.text), timers, columns, Dialect{}, nil)
		lines, _ := newJSONReader(strings.NewReader(`{"key":"a","value":"`+c.text+`"}`), false, nil)
		fromJSON, _ := lines.records(timers, columns)
		for _, next := range []records{fromCSV, fromJSON} {
			it, _, err := next()
			ms, _ := keel.Int64.Decode(it.Value)
			got := fmt.Sprintf("=%d %s", ms, doubt)
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, c.want) || c.want[0] == '=' && got != c.want {
				t.Errorf("%s with %v: got %q, want %q", c.text, c.times, got, c.want)
			}
		}
	}
}
