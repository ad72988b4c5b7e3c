package keel

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestBusyPipeGathersRequestsUntilItsLastMessageIsAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		defer wg.Wait()
		defer cancel()
		sent, answers := make(chan []*uint64, 100), make(chan []*uint64)
		open := func(ctx context.Context) (*stream[*uint64, *uint64], error) {
			return &stream[*uint64, *uint64]{
				send: func(q []*uint64) error { sent <- q; return nil },
				recv: func() ([]*uint64, error) {
					select {
					case a := <-answers:
						return a, nil
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				},
			}, nil
		}
		p := newPipe(ctx, &wg, func() bool { wg.Add(1); return true }, open, func(q *uint64, tag uint64) { *q = tag }, func(a *uint64) uint64 { return *a })
		add := func(count, size int) {
			for range count {
				if err := p.enqueue(&exchange[*uint64, *uint64]{req: new(uint64), size: size, done: func(*uint64, error, bool) {}}); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
		}
		expect := func(why string, requests int, after time.Duration) []*uint64 {
			t.Helper()
			start := time.Now()
			message := <-sent
			if len(message) != requests || time.Since(start) != after {
				t.Fatalf("%s: %d requests after %v", why, len(message), time.Since(start))
			}
			return message
		}
		for range busyRequests {
			add(1, 1)
			expect("not busy", 1, 0)
		}
		add(2, 1)
		last := expect("no answer", 2, maxLinger)
		add(3, 1)
		answers <- last
		last = expect("the last message is answered, though older ones are not", 3, 0)
		answers <- last
		add(1, 1)
		expect("a lone caller beside stalled ones", 1, 0)
		add(worthFactor*(busyRequests+1), 1)
		expect("many requests", worthFactor*(busyRequests+1), 0)
		add(1, worthBytes)
		expect("many bytes", 1, 0)
	})
}
