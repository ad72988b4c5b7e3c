package bulk

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"

	"github.com/keelstate/keelstate/internal/state/ttl"
	"github.com/keelstate/keelstate/keygroup"
)

// TimeUnits are the units of times that are given as numbers since 1970.
var TimeUnits = map[string]time.Duration{
	"s": time.Second, "ms": time.Millisecond, "us": time.Microsecond, "ns": time.Nanosecond,
}

// Times says how the times of timers are written, where a file does not show it.
type Times struct {
	// Unit is that of numbers. Zero is milliseconds, with a warning if they look like seconds.
	Unit time.Duration
	// Zone is that of dates without one. Without it they are refused.
	Zone *time.Location
}

// unitDoubt says why a number was probably not meant as milliseconds, or is empty.
func unitDoubt(ms int64) string {
	const early, late = 1e11, 1e13 // 1973 and 2286
	if ms == 0 || ms >= early && ms < late {
		return ""
	}
	doubt := fmt.Sprintf("%d is read as milliseconds, which is %s", ms, time.UnixMilli(ms).UTC().Format(time.RFC3339))
	if ms >= early/1000 && ms < early {
		return doubt + "; as seconds it would be " + time.Unix(ms, 0).UTC().Format(time.RFC3339)
	}
	return doubt + "; write dates like 2026-01-31"
}

// datePattern matches RFC 3339 and what databases make of it. Its groups are the day, the time and the zone.
var datePattern = regexp.MustCompile(
	`^(\d{4}-\d\d-\d\d)(?:[T ](\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?) ?(Z|UTC|[+-]\d\d(?::?\d\d)?)?)?$`)

// read returns a column as milliseconds since 1970. doubt is set if that is an unlikely time.
func (t Times) read(r row, column string) (ms int64, doubt string, err error) {
	if date := datePattern.FindStringSubmatch(strings.ToUpper(r.plainText(column))); date != nil {
		ms, err = t.ofDate(date[1], date[2], date[3])
	} else if ms, err = t.ofNumber(r, column); err != nil {
		err = fmt.Errorf("%w; write a time like 2026-01-31T12:00:00Z, or a number in the unit of --time-unit", err)
	} else if t.Unit == 0 && t.Zone != nil {
		err = fmt.Errorf("%d is no date, which --time-zone is for; write it like 2026-01-31, or give --time-unit", ms)
	} else if t.Unit == 0 {
		doubt = unitDoubt(ms)
	}
	if err == nil && (ms < 0 || ms > ttl.MaxEventTimeMs) {
		err = errors.New("give a timer's time from 1970 to the year 9999; a number is in milliseconds unless " +
			"--time-unit says s, us or ns")
	}
	return ms, doubt, err
}

func (t Times) ofNumber(r row, column string) (int64, error) {
	if t.Unit == time.Second && !hidesDigits(r.plainText(column)) { // it may have a fraction
		v, err := r.value(column, keygroup.Float64)
		if seconds, _ := v.(float64); seconds >= 0 && seconds <= ttl.MaxEventTimeMs {
			return int64(math.Round(1000 * seconds)), err
		}
		return -1, err
	}
	v, err := r.value(column, keygroup.Int64)
	n, _ := v.(int64)
	if n > 0 && t.Unit != 0 {
		n /= int64(time.Millisecond / t.Unit)
	}
	return n, err
}

func (t Times) ofDate(day, clock, zone string) (int64, error) {
	text := day + " " + clock + []string{"00:00:00", ":00", ""}[strings.Count(clock, ":")]
	offset := "+0000"
	if zone != "" && zone != "Z" && zone != "UTC" {
		offset = (strings.ReplaceAll(zone, ":", "") + "00")[:5]
	}
	at, err := time.Parse(time.DateTime+"-0700", text+offset)
	switch {
	case err != nil:
		return 0, fmt.Errorf("there is no such time as %.60s%s; write the year, the month and then the day", text, zone)
	case zone != "":
		return at.UnixMilli(), nil
	case t.Zone == nil:
		return 0, fmt.Errorf("%.60s has no time zone; name it, as in --time-zone UTC or Europe/Paris", text)
	}
	// Around a change of the clocks, either offset may fit, or both, or none.
	instants := map[int64]bool{}
	for _, days := range []int{-1, 1} {
		_, seconds := at.AddDate(0, 0, days).In(t.Zone).Zone()
		local := at.Add(-time.Duration(seconds) * time.Second).In(t.Zone)
		if _, then := local.Zone(); then == seconds {
			instants[local.UnixMilli()] = true
		}
	}
	for ms := range instants {
		if len(instants) == 1 {
			return ms, nil
		}
	}
	return 0, fmt.Errorf("the clocks of %s skip or repeat %.60s; add its offset, such as +01:00", t.Zone, text)
}
