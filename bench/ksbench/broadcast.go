package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
)

// broadcastBench has one client per node, which watches at that node.
type broadcastBench struct {
	common
	clients []*keel.Client
}

func broadcastCommand() *cobra.Command {
	o := &broadcastBench{}
	cmd := &cobra.Command{Use: "broadcast", Short: "Measure how soon a broadcast write reaches all nodes and watchers", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			for _, endpoint := range strings.Split(o.endpoints, ",") {
				client, openErr := (&common{endpoints: endpoint}).open(cmd.Context())
				if openErr != nil {
					return openErr
				}
				defer func() { err = errors.Join(err, closeClient(client)) }()
				o.clients = append(o.clients, client)
			}
			for round := 0; round < 3 && err == nil; round++ {
				err = o.round(cmd.Context())
			}
			return err
		}}
	o.register(cmd)
	return cmd
}

func (o *broadcastBench) round(ctx context.Context) error {
	keyed, err := values(ctx, o.clients[0])
	if err != nil {
		return err
	}
	base, err := p99Ms(1000, func(i int) error {
		_, err := keyed.Set(ctx, fmt.Sprint(i), make([]byte, 100))
		return err
	})
	if err != nil {
		return err
	}
	visible, err := o.visible(ctx, len(o.clients), 0, 1000)
	if err != nil {
		return err
	}
	alone, err := o.visible(ctx, 900, 0, 200)
	if err != nil {
		return err
	}
	beside, err := o.visible(ctx, 900, 100, 200)
	if err != nil {
		return err
	}
	return errors.Join(
		o.show("broadcast", "visible on all nodes", loadAverage(), figure{"keyed p99 ms", base}, figure{"p99 ms", visible}, figure{"ratio", visible / base}),
		o.show("broadcast", "900 watchers, 100 frozen", loadAverage(), figure{"none frozen p99 ms", alone}, figure{"p99 ms", beside}, figure{"ratio", beside / alone}))
}

func p99Ms(calls int, call func(int) error) (float64, error) {
	h := newHistogram()
	for i := range calls {
		start := time.Now()
		if err := errors.Join(call(i), h.RecordValue(time.Since(start).Microseconds())); err != nil {
			return 0, err
		}
	}
	return float64(h.ValueAtQuantile(99)) / 1000, nil
}

// visible is the p99 of the time from a write until every reading watcher has it.
func (o *broadcastBench) visible(ctx context.Context, reading, frozen, writes int) (float64, error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	state := func(i int) *keel.Broadcast[string, []byte] {
		return keel.NewBroadcast(o.clients[i%len(o.clients)], "bench", keel.String, keel.Bytes)
	}
	seen := make(chan error, 2*(reading+frozen))
	// put writes and waits for so many watchers.
	put := func(bytes, watchers int) (keel.Revision, error) {
		rev, err := state(0).Put(ctx, "k", make([]byte, bytes))
		for ; watchers > 0 && err == nil; watchers-- {
			err = <-seen
		}
		return rev, err
	}
	start := func(watchers int, freeze bool) error {
		after, err := put(100, 0)
		if err != nil {
			return err
		}
		for i := range watchers {
			wg.Go(func() {
				for _, err := range state(i).Watch(ctx, after) {
					if seen <- err; freeze {
						<-ctx.Done()
						return
					}
				}
			})
		}
		_, err = put(100, watchers)
		return err
	}
	if err := start(frozen, true); err != nil {
		return 0, err
	}
	for range 128 { // 8 MiB fill the flow-control windows of the frozen watchers
		if _, err := put(64<<10, 0); err != nil {
			return 0, err
		}
	}
	if err := start(reading, false); err != nil {
		return 0, err
	}
	return p99Ms(writes, func(int) error {
		_, err := put(100, reading)
		return err
	})
}
