package main

import (
	"io"
	"iter"
	"log"
	"slices"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/internal/store/tuning"
)

var quiet = log.New(io.Discard, "", 0)

func TestEverySetupGivesTheResultOfThePlainComputation(t *testing.T) {
	for _, q := range queries {
		events := generate(2000, 1)
		for i := 0; i < len(events) && !q.has(joins); i++ {
			events[i].time *= 600 // so that windows and sessions end
		}
		var want result
		if q.reference(events, &want); want.rows == 0 {
			t.Errorf("%s has no rows", q.name)
		}
		// Q4 has every trait, so it alone covers the optional setups.
		chosen := slices.DeleteFunc(setups(), func(s setup) bool { return s.optional && q.name != "Q4" })
		if _, err := (trial{q, events, pace{adapt: 100, checkpoint: 1200}, 8 << 20, t.TempDir()}).compare(chosen, 1, quiet); err != nil {
			t.Error(err)
		}
	}
}

func TestTheFilterPolicyActsHoweverFastTheRunIs(t *testing.T) {
	// Each event reads the same key, which is found.
	rereading := query{
		prepare: func(b *backend, _ *result) job {
			h := b.values()
			h.set(0, encodeInt(1))
			return func(events iter.Seq[*event]) {
				for range events {
					h.get(0)
				}
			}
		},
	}
	o, err := trial{rereading, make([]event, 12_000), pace{adapt: 1000, checkpoint: 12_000}, 8 << 20, t.TempDir()}.round([]setup{{name: "uncached", switches: tuning.Switches{Cache: tuning.Off}}}, result{})
	if err != nil || o[0].filterChanges != 1 {
		t.Errorf("%+v, want one change of the filter; error %v", o, err)
	}
}

func TestSetupsTakeTurnsAndAWrongResultIsNamed(t *testing.T) {
	var order []string
	noting := query{name: "noting", prepare: func(b *backend, out *result) job {
		return func(events iter.Seq[*event]) {
			for range events {
				order = append(order, b.setup.name)
			}
			if b.setup.name == "b" {
				out.add(1, 2, 3)
			}
		}
	}}
	_, err := trial{noting, make([]event, turnEvents+1), pace{10_000, 10_000}, 8 << 20, t.TempDir()}.round([]setup{{name: "a"}, {name: "b"}}, result{})
	if got := strings.Join(slices.Compact(order), ""); got != "abab" {
		t.Errorf("the turns were %s", got)
	}
	if err == nil || !strings.HasPrefix(err.Error(), "noting with b: the result is") {
		t.Errorf("got %v", err)
	}
}

func TestBalancesLetTheFilterPolicyShrinkTheFiles(t *testing.T) {
	run := trial{balances(20_001), generate(2000, 1), pace{adapt: 1000, checkpoint: 1000}, 8 << 20, t.TempDir()}
	measured, err := run.compare(policySetups(), 1, quiet)
	if err != nil {
		t.Fatal(err)
	}
	fixed, chosen := measured[baseline][0], measured["filter"][0]
	if fixed.filterChanges != 0 || chosen.filterChanges != 1 || chosen.diskBytes >= fixed.diskBytes {
		t.Errorf("with a fixed filter %+v, with the policy %+v", fixed, chosen)
	}
}

func TestOnlyAGainBeyondTheControlIsMarked(t *testing.T) {
	took := func(a, b, c float64) []outcome { return []outcome{{seconds: a}, {seconds: b}, {seconds: c}} }
	var out strings.Builder
	report{memoryMiB: 8, events: 600, setups: setups(), rows: []row{{"Q5", outcomes{
		baseline: took(6, 12, 6), control: took(6, 15, 6), "cache": took(3, 4, 4), "merge": took(5, 10, 5),
	}}}}.write(&out)
	const want = `
| 8 MiB: speed-up | of the rounds | baseline, events/s | control | cache | merge |
|---|---|---|---|---|---|
| Q5 | median | 100 | 1.00 | **2.00** | 1.20 |
| Q5 | lowest | 50 | 0.80 | 1.50 | 1.20 |
| Q5 | highest | 100 | 1.00 | 3.00 | 1.20 |
`
	if !strings.HasPrefix(out.String(), want) {
		t.Errorf("got %s\nwant it to start with %s", &out, want)
	}
}

func TestFlagsChooseTheCells(t *testing.T) {
	o := options{events: 500, rounds: 1, pace: pace{100, 1000}, large: 512, small: 8, accounts: 1, tables: "small", queries: "Q5", setups: "join,cache", dir: t.TempDir()}
	var out strings.Builder
	if err := o.run(&out, quiet); err != nil {
		t.Fatal(err)
	}
	if got := out.String(); !strings.Contains(got, "events/s | cache |\n") || strings.Contains(got, "512 MiB") || strings.Contains(got, "Q9") {
		t.Errorf("want only Q5 with 8 MiB and the cache, as it has no join; got %s", got)
	}
	o.queries = "Q5,Q6"
	if err := o.run(&out, quiet); err == nil || !strings.Contains(err.Error(), `"Q6"`) {
		t.Errorf("an unknown query gave %v", err)
	}
}

func TestMistakesAreRefusedBeforeAnythingRuns(t *testing.T) {
	for want, mistake := range map[string]func(*options){
		"table codecs": func(o *options) { o.setups = "cache" },
		"-small":       func(o *options) { o.small = 0 },
		"-dir":         func(o *options) { o.dir += "/missing" },
	} {
		o := options{events: 500, rounds: 1, pace: pace{100, 1000}, large: 512, small: 8, accounts: 1, tables: "large,codecs", dir: t.TempDir()}
		mistake(&o)
		var out strings.Builder
		if err := o.run(&out, log.New(&out, "", 0)); err == nil || !strings.Contains(err.Error(), want) || out.Len() > 0 {
			t.Errorf("%s: %v after %q", want, err, &out)
		}
	}
}
