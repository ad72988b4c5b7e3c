package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelstate/keelstate/tests/procs"
)

// clientsBench measures what detours and metrics cost each client. Every round has new clusters.
type clientsBench struct {
	before, python, dir  string
	languages            []string
	rounds, turns, batch int
	seconds              time.Duration
	samples              map[string][]float64
}

// warmUps are long enough for the JVM's compiler.
var warmUps = map[string]time.Duration{"go": 2 * time.Second, "python": time.Second, "java": 12 * time.Second}

// clientSide is one way to run a load.
type clientSide struct {
	name, tree, endpoint string
	metrics              bool
}

func clientsCommand() *cobra.Command {
	o := &clientsBench{samples: map[string][]float64{}}
	cmd := &cobra.Command{Use: "clients", Short: "Measure detours and metrics in all clients", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context()) }}
	f := cmd.Flags()
	f.StringSliceVar(&o.languages, "clients", []string{"java", "go", "python"}, "which clients are measured")
	f.IntVar(&o.batch, "batch", 100, "the keys of a batch")
	f.StringVar(&o.before, "before", "", "compare with another checkout, which has built bin/ and the Java client")
	f.StringVar(&o.python, "python", ".deps/python/bin/python",
		"an interpreter that has grpcio and OpenTelemetry's SDK")
	f.StringVar(&o.dir, "dir", ".bench", "where the nodes keep their data")
	f.IntVar(&o.rounds, "rounds", 3, "how often new clusters are made")
	f.IntVar(&o.turns, "turns", 30, "how often each side is measured in a round")
	f.DurationVar(&o.seconds, "time", 400*time.Millisecond, "how long each measurement takes")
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

func (o *clientsBench) note(language, what string, value float64) {
	o.samples[language+": "+what] = append(o.samples[language+": "+what], value)
}

func (o *clientsBench) round(ctx context.Context, round int) (err error) {
	dir, err := os.MkdirTemp(o.dir, "clients-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	var sides []clientSide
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
		side := clientSide{name: name, tree: tree, endpoint: c.Nodes[round%3].GRPC}
		switch sides = append(sides, side); name {
		case "direct":
			sides = append(sides, clientSide{"metrics", tree, side.endpoint, true})
		case "before": // so its cluster has as much work as the direct one, and the noise shows
			sides = append(sides, clientSide{"before again", tree, side.endpoint, false})
		case "detour":
			if err := o.firstWrites(ctx, side); err != nil {
				return err
			}
		}
	}
	for _, language := range o.languages {
		rates, err := o.rates(ctx, language, sides)
		if err != nil {
			return err
		}
		fmt.Printf("%s, batches/s:", language)
		for _, name := range slices.Sorted(maps.Keys(rates)) {
			fmt.Printf(" %s %.0f;", name, rates[name])
		}
		fmt.Println()
		o.note(language, "through one endpoint, against direct", rates["detour"]/rates["direct"])
		o.note(language, "with metrics, against without", rates["metrics"]/rates["direct"])
		if o.before != "" {
			o.note(language, "direct, against --before", 2*rates["direct"]/(rates["before"]+rates["before again"]))
			o.note(language, "--before, against itself", rates["before again"]/rates["before"])
		}
	}
	return nil
}

// rates returns the mean rate of each side. They take many short turns in random order, because the speed of a
// shared machine drifts by far more than they differ.
func (o *clientsBench) rates(ctx context.Context, language string,
	sides []clientSide) (rates map[string]float64, err error) {
	loads := make([]*clientLoad, len(sides))
	for i, s := range sides {
		if loads[i], err = o.startLoad(ctx, language, s); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, loads[i].stop()) }()
		if _, err := loads[i].rate(warmUps[language]); err != nil {
			return nil, err
		}
	}
	rates = map[string]float64{}
	for range o.turns {
		for _, i := range rand.Perm(len(sides)) {
			rate, err := loads[i].rate(o.seconds)
			if err != nil {
				return nil, err
			}
			rates[sides[i].name] += rate / float64(o.turns)
		}
	}
	return rates, nil
}

// firstWrites times new clients while the advertised addresses refuse them, and then while they are silent.
func (o *clientsBench) firstWrites(ctx context.Context, hidden clientSide) error {
	client, err := (&common{endpoints: hidden.endpoint}).open(ctx)
	if err != nil {
		return err
	}
	topology, err := client.Topology(ctx)
	if err := errors.Join(err, closeClient(client)); err != nil {
		return err
	}
	each := func(how string) error {
		for _, language := range o.languages {
			l, err := o.startLoad(ctx, language, hidden)
			if err == nil {
				err = l.stop()
			}
			if err != nil {
				return err
			}
			o.note(language, "seconds to the first write, "+how, l.firstWrite)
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
