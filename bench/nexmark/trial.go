package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"runtime"
	"slices"
	"time"
)

// trial is one query with one amount of memory.
type trial struct {
	query
	events []event
	pace   pace
	memory int64
	dir    string
}

// outcome is what one run of a trial measured.
type outcome struct {
	seconds                                   float64
	diskBytes, memtableChanges, filterChanges uint64
}

// outcomes has one outcome per round, by the name of the setup.
type outcomes map[string][]outcome

// compare runs the setups that can have an effect on the query. Each round starts at another
// one, so that a drift of the machine's speed does not always favour the same.
func (t trial) compare(all []setup, rounds int, progress *log.Logger) (outcomes, error) {
	var want result
	t.reference(t.events, &want)
	all = slices.DeleteFunc(slices.Clone(all), func(s setup) bool { return !t.has(s.needs) })
	measured := outcomes{}
	for round := range rounds {
		for i := range all {
			s := all[(i+round*len(all)/rounds)%len(all)]
			o, err := t.run(s, want)
			if err != nil {
				return nil, fmt.Errorf("%s with %s: %w", t.name, s.name, err)
			}
			progress.Printf("%d MiB, %s, round %d, %s: %.2f s", t.memory>>20, t.name, round+1, s.name, o.seconds)
			measured[s.name] = append(measured[s.name], o)
		}
	}
	return measured, nil
}

// run times the query on a new store, with a last checkpoint, and checks its result.
func (t trial) run(s setup, want result) (o outcome, err error) {
	dir, err := os.MkdirTemp(t.dir, "nexmark-")
	if err != nil {
		return o, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	b, err := openBackend(dir, s, t.memory)
	if err != nil {
		return o, err
	}
	var got result
	process := t.prepare(b, &got)
	runtime.GC()
	start := time.Now()
	process(b.each(t.events, t.pace))
	b.check(b.store.Flush())
	o.seconds, o.diskBytes = time.Since(start).Seconds(), b.store.Stats().DiskBytes
	o.memtableChanges, o.filterChanges = b.store.Adaptations()
	if got != want {
		b.check(fmt.Errorf("the result is %+v, and %+v in memory", got, want))
	}
	return o, b.close()
}
