package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// runningWatch is a watch whose output can be looked at while it runs.
type runningWatch struct {
	mu      sync.Mutex
	streams [2]strings.Builder
}

func startWatch(s shell, line string) *runningWatch {
	w := &runningWatch{}
	into := func(stream int) writerFunc {
		return func(b []byte) (int, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.streams[stream].Write(b)
		}
	}
	ctx, cancel := context.WithCancel(s.Context())
	var running sync.WaitGroup
	running.Go(func() { run(ctx, s.args("watch "+line), environment{stdout: into(0), stderr: into(1)}) })
	s.Cleanup(func() {
		cancel()
		running.Wait()
	})
	return w
}

// says wants the last line of stdout (0), or all of stderr (1), to have some parts.
func (w *runningWatch) says(stream int, parts ...string) func() error {
	return func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		text := strings.TrimSpace(w.streams[stream].String())
		if stream == 0 {
			text = text[strings.LastIndexByte(text, '\n')+1:]
		}
		if slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) }) {
			return fmt.Errorf("it says: %s", text)
		}
		return nil
	}
}

func TestWatchNamesAnOutage(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Shards: 2, Replication: 1})
	down := c.Nodes().Leader(2)
	s := shell{t, c.Endpoints()[(down+1)%3]}
	s.do("state declare k v --kind value --feed")
	until := c.Nodes().Eventually
	running := startWatch(s, "k v --from oldest")
	until("it has caught up", running.says(0, `"caughtUp":true`))

	c.Stop(down)
	until("a cursor names the outage", running.says(0, `"caughtUp":false`, "key groups 64:128", "shard 2"))
	until("it warns", running.says(1, "warning: key groups 64:128", "shard 2"))
	late := startWatch(s, "k v")
	until("a new watch warns", late.says(1, "warning: the feed cannot start", "shard 2"))

	c.Start(down)
	for _, w := range []*runningWatch{running, late} {
		until("it has caught up again", w.says(0, `"caughtUp":true,"outages":[]`))
	}
}
