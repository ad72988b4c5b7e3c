// Command peers compares Keelstate with etcd, NATS JetStream and Valkey: three nodes each on
// this machine, one system at a time, in alternating rounds. Run it with make bench-peers.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	keyCount  = 10_000
	batchSize = 100
	warmUp    = 300 * time.Millisecond
)

type workload struct {
	name    string
	clients int
}

var workloads = []workload{{write, 1}, {write, 64}, {write, 256}, {batch, 64}, {read, 64}, {read, 256}}

func mostClients() (most int) {
	for _, w := range workloads {
		most = max(most, w.clients)
	}
	return most
}

type measurement struct {
	perSecond, p99ms float64
	perCall          costs
}

// rounds has one measurement per round.
type rounds []measurement

func (r rounds) median(of func(measurement) float64) float64 {
	values := make([]float64, len(r))
	for i, m := range r {
		values[i] = of(m)
	}
	slices.Sort(values)
	return values[len(values)/2]
}

func (r rounds) perSecond() float64 {
	return r.median(func(m measurement) float64 { return m.perSecond })
}
func (r rounds) p99ms() float64 { return r.median(func(m measurement) float64 { return m.p99ms }) }

func main() {
	count := flag.Int("rounds", 3, "rounds, of which the median is shown")
	each := flag.Duration("time", 2*time.Second, "length of one measurement")
	names := flag.String("systems", strings.Join(entrantNames(), ","), "the systems to run")
	only := flag.String("calls", "", "only the calls whose name has this text, such as batch")
	flag.Parse()
	workloads = slices.DeleteFunc(workloads, func(w workload) bool { return !strings.Contains(w.name, *only) })
	if len(workloads) == 0 {
		log.Fatalf("no call has %q in its name; try write, batch or read", *only)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := compare(ctx, strings.Split(*names, ","), *count, *each)
	if stop(); err != nil {
		log.Fatal(err)
	}
}

func compare(ctx context.Context, names []string, count int, each time.Duration) error {
	if count < 1 || each <= 0 {
		return errors.New("-rounds and -time must be positive")
	}
	all, err := choose(names)
	if err != nil {
		return err
	}
	for round := range count {
		for i := range all {
			if err := runRound(ctx, all[(i+round)%len(all)], each); err != nil {
				return err
			}
		}
	}
	printTables(all)
	return os.WriteFile(".bench/peers.svg", plot(all), 0o644)
}

func runRound(ctx context.Context, e *entrant, each time.Duration) (err error) {
	s := &system{}
	if s.dir, err = os.MkdirTemp(".bench", "peers-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute+time.Duration(len(workloads))*each)
	defer cancel()
	if err := e.start(ctx, s); err != nil {
		return fmt.Errorf("starting %s: %w", e.name, err)
	}
	for first := 0; first < keyCount && s.calls[read] != nil; first += batchSize {
		if err := s.calls[batch](ctx, first); err != nil {
			return fmt.Errorf("filling %s: %w", e.name, err)
		}
	}
	for _, w := range workloads {
		if s.calls[w.name] == nil {
			continue
		}
		m, err := s.measureWithCosts(ctx, w, each)
		if err != nil {
			return fmt.Errorf("%s of %s: %w", w.name, e.name, err)
		}
		log.Printf("%-11s %-17s %3d clients: %6.0f calls/s, p99 %.1f ms", e.name, w.name, w.clients, m.perSecond, m.p99ms)
		e.results[w] = append(e.results[w], m)
	}
	return nil
}

// measureWithCosts reads the counters while no call is in flight, so that reading them does
// not disturb the timing. They cover all calls, also those of the warm-up.
func (s *system) measureWithCosts(ctx context.Context, w workload, each time.Duration) (measurement, error) {
	first, err := readCosts(ctx, s.counted)
	if err != nil {
		return measurement{}, err
	}
	before, err := readCosts(ctx, s.counted)
	if err != nil {
		return measurement{}, err
	}
	m, calls, err := measure(ctx, s.calls[w.name], w.clients, each)
	if err != nil {
		return m, err
	}
	after, err := readCosts(ctx, s.counted)
	m.perCall = perCall(first, before, after, calls)
	return m, err
}

// measure rates the calls that end within the time, and counts all. Each client has one in flight.
func measure(ctx context.Context, f call, clients int, each time.Duration) (m measurement, calls int, err error) {
	from := time.Now().Add(warmUp)
	took, made := make([][]time.Duration, clients), make([]int, clients)
	g, ctx := errgroup.WithContext(ctx)
	for i := range took {
		g.Go(func() error {
			for {
				made[i]++
				start := time.Now()
				if err := f(ctx, rand.IntN(keyCount)); err != nil || time.Since(from) > each {
					return err
				}
				if time.Now().After(from) {
					took[i] = append(took[i], time.Since(start))
				}
			}
		})
	}
	if err := g.Wait(); err != nil {
		return m, 0, err
	}
	sorted := slices.Sorted(slices.Values(slices.Concat(took...)))
	if len(sorted) == 0 {
		return m, 0, errors.New("no call ended in time; raise -time")
	}
	for _, n := range made {
		calls += n
	}
	return measurement{perSecond: float64(len(sorted)) / each.Seconds(), p99ms: sorted[len(sorted)*99/100].Seconds() * 1000}, calls, nil
}
