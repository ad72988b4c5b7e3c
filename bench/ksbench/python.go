package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

//go:embed python.py
var pythonLoad string

// pythonBench runs the same loads with the Go client and the Python client, in turn.
type pythonBench struct {
	loadOptions
	python, source   string
	inFlight, rounds int
}

// pythonCase is a work of the command load, and the Python client that does it.
type pythonCase struct {
	work    string
	asyncio bool
}

// pythonRate is what python.py prints.
type pythonRate struct {
	KeysPerSecond float64 `json:"keys_per_s"`
	CPUusPerKey   float64 `json:"cpu_us_per_key"`
}

func pythonCommand() *cobra.Command {
	o := &pythonBench{loadOptions: loadOptions{maxOps: math.MaxInt64}}
	cmd := &cobra.Command{Use: "python", Short: "Measure the Python client beside the Go client", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.compare(cmd.Context()) }}
	o.register(cmd)
	f := cmd.Flags()
	f.StringVar(&o.python, "python", ".deps/python/bin/python", "an interpreter that has grpcio and protobuf")
	f.StringVar(&o.source, "source", "clients/python/src", "the folder that has the package keelstate; empty for the installed one")
	f.StringVar(&o.works, "works", "batch,batch-aio,multiget-aio,write-aio", "what the calls do; -aio uses keelstate.aio")
	f.IntVar(&o.inFlight, "in-flight", 64, "calls that are open at once")
	f.IntVar(&o.rounds, "rounds", 3, "how often each is measured")
	f.DurationVar(&o.seconds, "time", 3*time.Second, "how long each measurement takes")
	f.DurationVar(&o.warmup, "warmup", time.Second, "how long each runs before it counts")
	f.IntVar(&o.keys, "keys", 100_000, "number of keys that calls choose from")
	f.IntVar(&o.per, "per", 100, "keys of a batch or multi-get")
	f.IntVar(&o.valueBytes, "value-bytes", 100, "size of a value")
	return cmd
}

func (o *pythonBench) cases() ([]pythonCase, error) {
	if min(o.keys, o.per, o.inFlight, o.rounds) < 1 || o.valueBytes < 0 || o.seconds <= 0 || o.warmup < 0 {
		return nil, errors.New("keys, per, in-flight, rounds and time must be positive, value-bytes and warmup not negative")
	}
	known := map[string]pythonCase{
		"batch": {"batch", false}, "batch-aio": {"batch", true}, "multiget-aio": {"multiget", true}, "write-aio": {"write", true},
	}
	var all []pythonCase
	for name := range strings.SplitSeq(o.works, ",") {
		c, ok := known[name]
		if !ok {
			return nil, fmt.Errorf("work %q is not batch, batch-aio, multiget-aio or write-aio", name)
		}
		all = append(all, c)
	}
	return all, nil
}

func (o *pythonBench) compare(ctx context.Context) (err error) {
	all, err := o.cases()
	if err != nil {
		return err
	}
	t, err := newClientTarget(ctx, &o.common, o.valueBytes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	g, err := newKeyring(t, o.keys)
	if err != nil {
		return err
	}
	if err := prepare(ctx, t, g); err != nil {
		return err
	}
	for range o.rounds {
		for _, c := range all {
			if err := o.pair(ctx, t, g, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// pair measures one case with Go and then with Python.
func (o *pythonBench) pair(ctx context.Context, t target, g *keyring, c pythonCase) error {
	load := loadAverage()
	inGo, err := o.measure(ctx, t, g, c.work, o.inFlight)
	if err != nil {
		return err
	}
	if inGo.Errors > 0 || inGo.Calls == 0 {
		return fmt.Errorf("%s in Go: %d calls succeeded and %d failed: %s", c.work, inGo.Calls, inGo.Errors, inGo.FirstError)
	}
	inPython, err := o.inPython(ctx, c)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%s of %d, %d in flight", c.work, inGo.Per, o.inFlight)
	if c.asyncio {
		name += ", asyncio"
	}
	return o.show("python", name, load,
		figure{"Go keys/s", inGo.KeysPerSecond}, figure{"Python keys/s", inPython.KeysPerSecond},
		figure{"ratio", inPython.KeysPerSecond / inGo.KeysPerSecond},
		figure{"Go CPU us/key", inGo.ClientCPUus / float64(inGo.Per)}, figure{"Python CPU us/key", inPython.CPUusPerKey})
}

func (o *pythonBench) inPython(ctx context.Context, c pythonCase) (rate pythonRate, err error) {
	spec, err := json.Marshal(map[string]any{
		"endpoints": o.endpoints, "work": c.work, "asyncio": c.asyncio, "in_flight": o.inFlight, "keys": o.keys,
		"per": o.per, "value_bytes": o.valueBytes, "seconds": o.seconds.Seconds(), "warmup": o.warmup.Seconds(),
	})
	if err != nil {
		return rate, err
	}
	cmd := exec.CommandContext(ctx, o.python, "-B", "-c", pythonLoad, string(spec))
	cmd.Stderr = os.Stderr
	if o.source != "" {
		cmd.Env = append(cmd.Environ(), "PYTHONPATH="+o.source)
	}
	out, err := cmd.Output()
	if err != nil {
		return rate, fmt.Errorf("%s in Python (check --python and --source): %w", c.work, err)
	}
	return rate, json.Unmarshal(out, &rate)
}
