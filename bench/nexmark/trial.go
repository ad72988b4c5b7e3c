package main

import (
	"errors"
	"fmt"
	"iter"
	"log"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"
)

// turnEvents take long enough that a turn does not pay for cold processor caches.
const turnEvents = 5000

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

// compare runs the setups that can have an effect on the query. Each round starts at another one.
func (t trial) compare(all []setup, rounds int, progress *log.Logger) (outcomes, error) {
	var want result
	t.reference(t.events, &want)
	all = slices.DeleteFunc(slices.Clone(all), func(s setup) bool { return !t.has(s.needs) })
	measured := outcomes{}
	for round := range rounds {
		first := round * len(all) / rounds
		order := slices.Concat(all[first:], all[:first])
		got, err := t.round(order, want)
		if err != nil {
			return nil, err
		}
		for i, s := range order {
			progress.Printf("%d MiB, %s, round %d, %s: %.2f s", t.memory>>20, t.name, round+1, s.name, got[i].seconds)
			measured[s.name] = append(measured[s.name], got[i])
		}
	}
	return measured, nil
}

// round runs the query with each setup on a new store. They take turns of a few thousand
// events, because the speed of a shared machine changes by a third from one second to the next.
func (t trial) round(setups []setup, want result) (got []outcome, err error) {
	dir, err := os.MkdirTemp(t.dir, "nexmark-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	got = make([]outcome, len(setups))
	var turns []func() (struct{}, bool)
	for i, s := range setups {
		b, failed := openBackend(filepath.Join(dir, s.name), s, t.memory)
		if failed != nil {
			return nil, failed
		}
		defer func() {
			if failed := b.close(); failed != nil {
				err = errors.Join(err, fmt.Errorf("%s with %s: %w", t.name, s.name, failed))
			}
		}()
		turn, stop := iter.Pull(t.turns(b, want, &got[i]))
		defer stop()
		turns = append(turns, turn)
	}
	runtime.GC()
	for more := true; more; {
		more = false
		for i, turn := range turns {
			start := time.Now()
			_, unfinished := turn()
			got[i].seconds += time.Since(start).Seconds()
			more = more || unfinished
		}
	}
	return got, nil
}

// turns prepares the query at once. Its steps then process the events, take a last checkpoint
// and check the result.
func (t trial) turns(b *backend, want result, o *outcome) iter.Seq[struct{}] {
	var got result
	process := t.prepare(b, &got)
	return func(pause func(struct{}) bool) {
		process(func(yield func(*event) bool) {
			done := 0
			for e := range b.each(t.events, t.pace) {
				if done++; !yield(e) || done%turnEvents == 0 && !pause(struct{}{}) {
					return
				}
			}
		})
		b.check(b.store.Flush())
		o.diskBytes = b.store.Stats().DiskBytes
		o.memtableChanges, o.filterChanges = b.store.Adaptations()
		if got != want {
			b.check(fmt.Errorf("the result is %+v, and %+v in memory", got, want))
		}
	}
}
