package tuning

import (
	"errors"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

func TestBadSwitchesAreRefused(t *testing.T) {
	for _, c := range [][4]string{
		{"list", Memtable, Hash, "memtable=hash does not fit a state of kind list"},
		{"list", Cache, On, "cache=on does not fit a state of kind list"},
		{"value", Filter, Prefix, "filter=prefix does not fit a state of kind value"},
		{"map", Merge, Off, "merge=off does not fit a state of kind map"},
		{"map", Cache, "", "auto, on, off"},
		{"map", "turbo", On, "cache, memtable"},
	} {
		var s Switches
		if err := s.Set(c[0], c[1], c[2]); !errors.Is(err, base.ErrInvalid) || !strings.Contains(err.Error(), c[3]) || s != (Switches{}) {
			t.Errorf("%q: %v, %+v", c, err, s)
		}
	}
}

func TestAdvisorHasHysteresis(t *testing.T) {
	type step struct {
		times            int
		usage            Usage
		memtable, filter string
	}
	for collection, steps := range map[bool][]step{
		false: {
			{1, Usage{}, SkipList, Key},
			{rareSamples - 1, Usage{Gets: 1000}, Hash, Key},
			{1, Usage{Gets: 1000, Absent: 30, OrderedScans: 3}, Hash, Key},
			{rareSamples - 1, Usage{Gets: 1000}, Hash, Key},
			{1, Usage{Gets: 1000, OrderedScans: 1}, SkipList, Upper},
			{quietIntervals - 1, Usage{Gets: 1000, Absent: 30}, SkipList, Upper},
			{1, Usage{Gets: 50, Absent: 50}, Hash, Upper},
			{1, Usage{Gets: 950, OrderedScans: 1}, Hash, Key},
			{quietIntervals - 3, Usage{Gets: 10, Absent: 10}, Hash, Key},
			{1, Usage{Gets: 10, Absent: 10}, SkipList, Key},
		},
		true: {
			{rareSamples, Usage{PrefixScans: 1000, Absent: 500}, SkipList, Prefix},
			{5, Usage{PrefixScans: 970, Gets: 30, Absent: 500}, SkipList, Prefix},
			{1, Usage{PrefixScans: 900, Gets: 100, Absent: 500}, SkipList, Key},
		},
	} {
		a := Advisor{Collection: collection}
		for i, s := range steps {
			for range s.times {
				a.Observe(s.usage)
			}
			if a.Memtable().Active != s.memtable || a.Filter().Active != s.filter {
				t.Errorf("collection %t, step %d: %v, %v", collection, i, a.Memtable(), a.Filter())
			}
		}
	}
}
