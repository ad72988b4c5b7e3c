// Command peers compares Keelstate with etcd and NATS JetStream: three nodes each on this
// machine, one system at a time, in alternating rounds. Run it with make bench-peers.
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

// rounds has one value per round.
type rounds struct{ perSecond, p99ms []float64 }

type results map[workload]*rounds

func main() {
	count := flag.Int("rounds", 3, "rounds, of which the median is shown")
	each := flag.Duration("time", 2*time.Second, "length of one measurement")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := compare(ctx, *count, *each)
	if stop(); err != nil {
		log.Fatal(err)
	}
}

func compare(ctx context.Context, count int, each time.Duration) error {
	if count < 1 || each <= 0 {
		return errors.New("-rounds and -time must be positive")
	}
	// etcd and NATS have one Raft group. Four shards are the default.
	starts := []starter{keelstateWith("4"), keelstateWith("1"), startEtcd, startNATS}
	all := []results{{}, {}, {}, {}}
	for round := range count {
		for i := range starts {
			i = (i + round) % len(starts)
			if err := runRound(ctx, starts[i], each, all[i]); err != nil {
				return err
			}
		}
	}
	printTable("4 shards", all[0], all[2:])
	printTable("1 shard", all[1], all[2:])
	return os.WriteFile(".bench/peers.svg", plot(all), 0o644)
}

func printTable(title string, keelstate results, peers []results) {
	fmt.Println("\n| " + title + " | clients | calls/s | p99, ms | against etcd | its p99 | against NATS | its p99 |\n|---|---|---|---|---|---|---|---|")
	for _, w := range workloads {
		own := keelstate[w]
		fmt.Printf("| %s | %d | %.0f | %.1f |", w.name, w.clients, median(own.perSecond), median(own.p99ms))
		for _, peer := range peers {
			if r := peer[w]; r != nil {
				fmt.Printf(" %.1fx | %.1f |", median(own.perSecond)/median(r.perSecond), median(r.p99ms))
			} else {
				fmt.Print(" | |")
			}
		}
		fmt.Println()
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func runRound(ctx context.Context, start starter, each time.Duration, into results) (err error) {
	s := &system{}
	if s.dir, err = os.MkdirTemp(".bench", "peers-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute+time.Duration(len(workloads))*each)
	defer cancel()
	if err := start(ctx, s); err != nil {
		return fmt.Errorf("starting %s: %w", s.name, err)
	}
	for first := 0; first < keyCount && s.calls[read] != nil; first += batchSize {
		if err := s.calls[batch](ctx, first); err != nil {
			return fmt.Errorf("filling %s: %w", s.name, err)
		}
	}
	for _, w := range workloads {
		if s.calls[w.name] == nil {
			continue
		}
		perSecond, p99, err := measure(ctx, s.calls[w.name], w.clients, each)
		if err != nil {
			return fmt.Errorf("%s of %s: %w", w.name, s.name, err)
		}
		log.Printf("%-11s %-17s %3d clients: %6.0f calls/s, p99 %.1f ms", s.name, w.name, w.clients, perSecond, p99)
		if into[w] == nil {
			into[w] = &rounds{}
		}
		into[w].perSecond, into[w].p99ms = append(into[w].perSecond, perSecond), append(into[w].p99ms, p99)
	}
	return nil
}

// measure counts the calls that end within the time. Each client has one in flight.
func measure(ctx context.Context, f call, clients int, each time.Duration) (perSecond, p99ms float64, err error) {
	from := time.Now().Add(warmUp)
	took := make([][]time.Duration, clients)
	g, ctx := errgroup.WithContext(ctx)
	for i := range took {
		g.Go(func() error {
			for {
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
		return 0, 0, err
	}
	sorted := slices.Sorted(slices.Values(slices.Concat(took...)))
	if len(sorted) == 0 {
		return 0, 0, errors.New("no call ended in time; raise -time")
	}
	return float64(len(sorted)) / each.Seconds(), sorted[len(sorted)*99/100].Seconds() * 1000, nil
}
