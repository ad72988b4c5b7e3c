package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelstate/keelstate/tests/procs"
)

// clientsBench measures what detours and metrics cost each client. Every round has new clusters.
type clientsBench struct {
	before, python, dir string
	loads               []string
	rounds, turns       int
	seconds             time.Duration
	samples             map[string][]float64
}

// clientSide is one way to run a load.
type clientSide struct {
	tree, endpoints string
	metrics         bool
}

func clientsCommand() *cobra.Command {
	o := &clientsBench{samples: map[string][]float64{}}
	cmd := &cobra.Command{Use: "clients", Short: "Measure detours and metrics in all clients", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context()) }}
	f := cmd.Flags()
	f.StringSliceVar(&o.loads, "loads", []string{"go-batch", "python-batch", "java-batch"},
		"go, python or java, with -batch (100 keys) or -write (one)")
	f.StringVar(&o.before, "before", "", "compare with another checkout, which has built bin/, .bench/ksbench and Java")
	f.StringVar(&o.python, "python", "/usr/bin/python3", "an interpreter that has grpcio and OpenTelemetry's SDK")
	f.StringVar(&o.dir, "dir", ".bench", "where the nodes keep their data")
	f.IntVar(&o.rounds, "rounds", 3, "how often new clusters are made")
	f.IntVar(&o.turns, "turns", 2, "how often each side is measured in a round")
	f.DurationVar(&o.seconds, "time", 3*time.Second, "how long each measurement takes")
	return cmd
}

func (o *clientsBench) run(ctx context.Context) error {
	for round := range o.rounds {
		if err := o.round(ctx, round); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(o.samples)) {
		v := slices.Sorted(slices.Values(o.samples[name]))
		fmt.Printf("%-50s median %.2f, lowest %.2f, highest %.2f of %d\n",
			name, (v[(len(v)-1)/2]+v[len(v)/2])/2, v[0], v[len(v)-1], len(v))
	}
	return nil
}

func (o *clientsBench) note(load, what string, value float64) {
	o.samples[load+": "+what] = append(o.samples[load+": "+what], value)
}

func (o *clientsBench) round(ctx context.Context, round int) (err error) {
	dir, err := os.MkdirTemp(o.dir, "clients-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	sides := map[string]clientSide{}
	for name, tree := range map[string]string{"direct": ".", "detour": ".", "before": o.before} {
		if tree == "" {
			continue
		}
		c := &procs.Cluster{Dir: filepath.Join(dir, name), Hidden: name == "detour",
			NodeBinary: filepath.Join(tree, "bin/keelstate-node"), KeelctlBinary: filepath.Join(tree, "bin/keelctl")}
		defer c.Kill()
		if err := errors.Join(os.Mkdir(c.Dir, 0o750), c.Grow(ctx, 3)); err != nil {
			return err
		}
		if err := c.Init(ctx, "--shards", "4"); err != nil {
			return err
		}
		sides[name] = clientSide{tree: tree, endpoints: c.Nodes[round%3].GRPC}
	}
	sides["metrics"] = clientSide{".", sides["direct"].endpoints, true}
	if err := o.firstWrites(ctx, sides["detour"]); err != nil {
		return err
	}
	for turn := range o.turns {
		for _, load := range o.loads {
			if err := o.turn(ctx, load, sides, (round*o.turns+turn)%2 == 1); err != nil {
				return err
			}
		}
	}
	return nil
}

// turn measures the direct side between the two that differ least from it.
func (o *clientsBench) turn(ctx context.Context, load string, sides map[string]clientSide, backwards bool) error {
	order, rates := []string{"before", "direct", "metrics", "detour"}, map[string]float64{}
	if backwards {
		slices.Reverse(order)
	}
	for _, name := range order {
		if s, has := sides[name]; has {
			r, err := o.measure(ctx, load, s)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", load, name, err)
			}
			rates[name] = r.KeysPerSecond
		}
	}
	fmt.Printf("%s, keys/s:", load)
	for _, name := range slices.Sorted(maps.Keys(rates)) {
		fmt.Printf(" %s %.0f", name, rates[name])
	}
	fmt.Println()
	o.note(load, "through one endpoint, against direct", rates["detour"]/rates["direct"])
	o.note(load, "with metrics, against without", rates["metrics"]/rates["direct"])
	if o.before != "" {
		o.note(load, "direct, against --before", rates["direct"]/rates["before"])
	}
	return nil
}

// firstWrites times new clients while the advertised addresses refuse them, and then while they are silent.
func (o *clientsBench) firstWrites(ctx context.Context, hidden clientSide) error {
	client, err := (&common{endpoints: hidden.endpoints}).open(ctx)
	if err != nil {
		return err
	}
	topology, err := client.Topology(ctx)
	if err := errors.Join(err, closeClient(client)); err != nil {
		return err
	}
	each := func(how string) error {
		for _, load := range o.loads {
			language, _, _ := strings.Cut(load, "-")
			r, err := o.measure(ctx, language+"-first", hidden)
			if err != nil {
				return err
			}
			o.note(language, "seconds to the first write, "+how, r.Seconds)
		}
		return nil
	}
	if err := each("refused"); err != nil {
		return err
	}
	for _, n := range topology.GetNodes() {
		silent, err := procs.Forward(n.GetGrpcAddress())
		if err != nil {
			return err
		}
		defer silent.Close()
	}
	return each("silent")
}
