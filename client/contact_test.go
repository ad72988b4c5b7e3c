package keel

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// waitLog keeps when a client said that it waits.
type waitLog struct {
	sync.Mutex
	times []time.Time
}

func (l *waitLog) Write(line []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	if strings.Contains(string(line), "waiting for the cluster") && strings.Contains(string(line), fakeAddress(0)) {
		l.times = append(l.times, time.Now())
	}
	return len(line), nil
}

func TestCallsSayThatNodesHangAndEndByTheirDeadline(t *testing.T) {
	const timeout = 30 * time.Second
	for _, name := range []string{"write", "pipeline", "read", "scan", "declare", "acquire", "due", "watermark"} {
		synctest.Test(t, func(t *testing.T) {
			f, log, ctx := newFake(t, 2), &waitLog{}, t.Context()
			var hung atomic.Bool
			c, _ := Open(ctx, []string{fakeAddress(0)}, WithCallTimeout(timeout),
				WithLogger(slog.New(slog.NewTextHandler(log, nil))),
				WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
					conn, err := f.nodes[address[len("node")]-'0'].listener.DialContext(ctx)
					return &mute{Conn: conn, gone: &hung, closed: make(chan struct{})}, err
				}))
			defer func() { _ = c.Close(ctx) }() // nobody hears the farewell
			v, space := f.value(c), c.Keyspace("k", String.Type())
			job, _ := DeclareJob(ctx, space, "job")
			timers, _ := DeclareEventTimers(ctx, space, "timers")
			putOrStop(t, v)
			hung.Store(true)
			begun := time.Now()
			var err error
			switch name {
			case "write":
				_, err = v.Set(ctx, "k", "v")
			case "pipeline":
				_, err = c.Batch().Add(v.SetOp("k", "v")).Start(ctx).Wait(ctx)
			case "read":
				_, _, err = v.Get(ctx, "k")
			case "scan":
				for _, err = range v.Scan(ctx, ScanOptions{}) {
				}
			case "declare":
				_, err = DeclareJob(ctx, space, "other")
			case "acquire":
				_, err = job.AcquireShare(ctx, 0, 1)
			case "due":
				_, err = timers.Due(ctx, KeyGroups{}, begun, 1)
			case "watermark":
				_, err = job.AdvanceWatermark(ctx)
			}
			if err == nil || time.Since(begun) > timeout ||
				!strings.Contains(err.Error(), fakeAddress(0)) || !strings.Contains(err.Error(), fakeAddress(1)) {
				t.Errorf("%s after %v: %v", name, time.Since(begun), err)
			}
			log.Lock()
			defer log.Unlock()
			if len(log.times) != 1 || log.times[0].Sub(begun) > 10*time.Second {
				t.Errorf("%s began at %v, and said that it waits at %v", name, begun, log.times)
			}
		})
	}
}

func TestCallTimeoutBoundsTheWaitForTheFirstConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ctx := newFake(t, 1), t.Context()
		known := f.client()
		defer f.end(known)
		c, _ := Open(ctx, []string{fakeAddress(0)}, WithCallTimeout(time.Second),
			WithDialer(func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }))
		defer func() { _ = c.Close(ctx) }()
		begun := time.Now()
		_, topology := c.Topology(ctx)
		_, participant := c.Participate(ctx, "p")
		_, batch := c.Batch().Add(f.value(known).SetOp("k", "v")).Start(ctx).Wait(ctx)
		took := time.Since(begun).Round(time.Second)
		if topology == nil || participant == nil || batch == nil || took != 3*time.Second {
			t.Errorf("after %s: %v, %v, %v", took, topology, participant, batch)
		}
	})
}

func TestBatchWithoutASessionOutlivesItsStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		c := f.client(WithCallTimeout(time.Minute))
		defer f.end(c)
		p := c.Batch().WithoutSession().Add(f.value(c).SetOp("k", "v")).Start(t.Context())
		if _, err := p.Wait(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
