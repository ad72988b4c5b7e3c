package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelstate/keelstate/internal/console"
)

func consoleCommand() *cobra.Command {
	o := &loadOptions{warmup: 100 * time.Millisecond, seconds: console.PollInterval, maxOps: 5_000_000, keys: 100_000, per: 100, valueBytes: 100}
	var url string
	var rounds int
	cmd := &cobra.Command{Use: "console", Short: "Compare writes with and without an open web console", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if rounds < 1 {
				return errors.New("--rounds must be at least 1")
			}
			t, err := newClientTarget(cmd.Context(), &o.common, o.valueBytes)
			if err != nil {
				return err
			}
			return errors.Join(o.compareConsole(cmd.Context(), t, url+console.OverviewPath, rounds), t.close())
		}}
	o.register(cmd)
	cmd.Flags().StringVar(&url, "http", "http://127.0.0.1:7431", "the node whose console is open")
	cmd.Flags().IntVar(&rounds, "rounds", 17, "pairs of measurements")
	return cmd
}

// compareConsole measures pairs of poll intervals, in alternating order. In one of each
// pair it makes the request that an open page makes.
func (o *loadOptions) compareConsole(ctx context.Context, t *clientTarget, url string, rounds int) error {
	const clients, closed, open = 64, 0, 1
	keys, err := newKeyring(t, o.keys)
	if err != nil {
		return err
	}
	var ratios []float64
	for round := range rounds {
		var rates [2]float64
		for _, mode := range []int{round % 2, 1 - round%2} {
			polled := make(chan error, 1)
			time.AfterFunc(o.warmup+o.seconds/4, func() {
				defer close(polled)
				if mode == closed {
					return
				}
				if text, ok := get(ctx, url); !ok {
					polled <- fmt.Errorf("loading %s: %s", url, text)
				}
			})
			r, err := o.measure(ctx, t, keys, "write", clients)
			if err := errors.Join(err, <-polled); err != nil {
				return err
			}
			if rates[mode] = r.KeysPerSecond; r.Errors > 0 || r.Calls == 0 {
				return fmt.Errorf("%d calls succeeded and %d failed: %s", r.Calls, r.Errors, r.FirstError)
			}
		}
		ratios = append(ratios, 100*rates[open]/rates[closed])
	}
	slices.Sort(ratios)
	return o.show("console", "writes/s, open as % of closed", loadAverage(),
		figure{"median", ratios[rounds/2]}, figure{"lower quartile", ratios[rounds/4]}, figure{"upper quartile", ratios[3*rounds/4]})
}
