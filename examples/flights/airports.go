package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/examples/flights/job"
)

// airportTable is the content of --airports, or nil without the flag.
type airportTable []keel.Entry[string, job.Airport]

func readAirports(name string) (airportTable, error) {
	if name == "" {
		return nil, nil
	}
	f := os.Stdin
	if name != "-" {
		var err error
		if f, err = os.Open(name); err != nil {
			return nil, fmt.Errorf("--airports: %w", err)
		}
		defer func() { _ = f.Close() }()
	}
	airports, err := job.ReadAirports(f)
	if err != nil {
		return nil, fmt.Errorf("--airports: %s: %w (nothing was written)", name, err)
	}
	var table airportTable
	for code, a := range airports {
		table = append(table, keel.Entry[string, job.Airport]{Key: code, Value: a})
	}
	return table, nil
}

func airportState(c *keel.Client, keyspace string) *keel.Broadcast[string, job.Airport] {
	return keel.NewBroadcast(c, keyspace+".airports", keel.String, keel.JSON[job.Airport]())
}

// publish replaces the broadcast state with the table, in one atomic write.
func (t airportTable) publish(ctx context.Context, o *options, c *keel.Client) error {
	if t == nil {
		return nil
	}
	state := airportState(c, o.keyspace)
	_, err := state.Replace(ctx, t...)
	if errors.Is(err, keel.ErrSessionEnded) || errors.Is(err, keel.ErrIncarnation) {
		_, err = state.Replace(ctx, t...) // after a rollback, the next call opens a new session
	}
	if err != nil {
		return fmt.Errorf("--airports: storing %s: %w", o.airports, err)
	}
	return nil
}

// publishIfAbsent leaves a stored table alone, because the run may still be refused.
func (t airportTable) publishIfAbsent(ctx context.Context, o *options, c *keel.Client) error {
	if t == nil {
		return nil
	}
	stored, _, err := airportState(c, o.keyspace).Entries(ctx, keel.Linearizable())
	if err != nil && !errors.Is(err, keel.ErrUndeclared) {
		return fmt.Errorf("--airports: %w", err)
	}
	if len(stored) > 0 {
		return nil
	}
	return t.publish(ctx, o, c)
}

// writeReport writes the report by origin. With --airports it looks each origin up in
// a mirror of the broadcast state, which needs no network call.
func writeReport(ctx context.Context, o *options, s *store, w, stderr io.Writer) (origins int, err error) {
	if o.airports == "" {
		return job.WriteReport(ctx, w, s, o.job.Workers)
	}
	mirror, err := airportState(s.client, o.keyspace).ReadOnly().Mirror(ctx)
	if err != nil {
		return 0, err
	}
	defer mirror.Close()
	var unknown []string
	origins, err = job.WriteReportWithAirports(ctx, w, s, o.job.Workers, func(code string) (job.Airport, error) {
		item, err := mirror.Get(code)
		if !item.Found {
			unknown = append(unknown, code)
		}
		return item.Value, err
	})
	if err == nil && len(unknown) > 0 {
		_, _ = fmt.Fprintf(stderr, "flights: %s lacks %d of %d origins, such as %q; their city and state are empty\n", o.airports, len(unknown), origins, unknown[0])
	}
	return origins, err
}
