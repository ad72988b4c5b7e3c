// Command nexmark measures the accelerations on one store with Nexmark queries, against
// Flink's default RocksDB options. Run it with make bench-engine.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strings"
)

// options are the flags.
type options struct {
	events, rounds          int
	seed                    uint64
	pace                    pace
	large, small, accounts  int64
	tables, queries, setups string
	dir                     string
}

// table is an amount of memory with its setups and the queries that it runs by default.
type table struct {
	name      string
	memoryMiB int64
	queries   string
	setups    []setup
}

func main() {
	var o options
	flag.IntVar(&o.events, "events", 250_000, "number of events")
	flag.Uint64Var(&o.seed, "seed", 1, "seed of the generator")
	flag.IntVar(&o.rounds, "rounds", 3, "rounds, of which the median, the lowest and the highest are shown")
	flag.IntVar(&o.pace.adapt, "adapt", eventsPerSecond, "events between two steps of the adaptive policies")
	flag.IntVar(&o.pace.checkpoint, "checkpoint", 5*eventsPerSecond, "events between two flushes of the store")
	flag.Int64Var(&o.large, "large", 512, "MiB of memory in the table large")
	flag.Int64Var(&o.small, "small", 8, "MiB of memory in the other tables")
	flag.Int64Var(&o.accounts, "accounts", 4_000_000, "number of keys in the query "+balancesQuery)
	flag.StringVar(&o.tables, "tables", "large,small,codecs,policies", "the tables to run")
	flag.StringVar(&o.queries, "queries", "", "such as Q4,Q9, for each table; default "+hotQueries+" in large, "+balancesQuery+" in policies, and else "+growingQueries)
	flag.StringVar(&o.setups, "setups", "", "columns beside the baseline, such as control,cache,all-cache,all with -tables large; all-X is all without X; a setup that cannot affect a query is left out")
	flag.StringVar(&o.dir, "dir", "", "where the stores go; default the temporary directory")
	flag.Parse()
	if flag.NArg() > 0 {
		log.Fatalf("unexpected argument %q; choose tables with -tables, and see -h", flag.Arg(0))
	}
	if err := o.run(os.Stdout, log.Default()); err != nil {
		log.Fatal(err)
	}
}

// The default queries. Q4 is left out because it has the join of Q9, and Q3 because it
// ignores the bids and is over too soon to be timed.
const (
	hotQueries     = "Q5,Q11,Q15"
	growingQueries = "Q9,Q20"
	balancesQuery  = "balances"
)

func (o options) run(out io.Writer, progress *log.Logger) error {
	plans, err := o.plan()
	if err != nil {
		return err
	}
	events := generate(o.events, o.seed)
	for _, p := range plans {
		r := report{memoryMiB: p.memoryMiB, events: o.events, setups: p.columns}
		for _, q := range p.rows {
			measured, err := trial{q, events, o.pace, p.memoryMiB << 20, o.dir}.compare(p.columns, o.rounds, progress)
			if err != nil {
				return err
			}
			r.rows = append(r.rows, row{q.name, measured})
		}
		fmt.Fprintf(out, "\n## %s\n", p.name)
		r.write(out)
	}
	return nil
}

// plan is a table with the cells that the flags choose.
type plan struct {
	table
	rows    []query
	columns []setup
}

// plan checks all flags, so that no mistake shows only after minutes.
func (o options) plan() ([]plan, error) {
	if min(o.events, o.rounds, o.pace.adapt, o.pace.checkpoint) < 1 || min(o.accounts, o.large, o.small) < 1 {
		return nil, errors.New("-events, -rounds, -adapt, -checkpoint, -accounts, -large and -small must be positive")
	}
	if _, err := os.Stat(cmp.Or(o.dir, os.TempDir())); err != nil {
		return nil, fmt.Errorf("-dir must be a directory that exists: %w", err)
	}
	tables, err := pick("-tables", o.tables, []table{
		{"large", o.large, hotQueries, setups()},
		{"small", o.small, growingQueries, setups()},
		{"codecs", o.small, growingQueries, codecSetups()},
		{"policies", o.small, balancesQuery, policySetups()},
	}, func(t table) string { return t.name })
	if err != nil {
		return nil, err
	}
	plans := make([]plan, len(tables))
	for i, t := range tables {
		plans[i].table = t
		if plans[i].columns, err = o.columns(t.setups); err != nil {
			return nil, fmt.Errorf("table %s: %w, or choose other tables with -tables", t.name, err)
		}
		plans[i].rows, err = pick("-queries", cmp.Or(o.queries, t.queries), append(slices.Clone(queries), balances(o.accounts)), func(q query) string { return q.name })
		if err != nil {
			return nil, err
		}
	}
	return plans, nil
}

func (o options) columns(of []setup) ([]setup, error) {
	if o.setups == "" {
		return slices.DeleteFunc(of, func(s setup) bool { return s.optional }), nil
	}
	return pick("-setups", baseline+","+o.setups, of, func(s setup) string { return s.name })
}

// pick returns the items that a flag's list names, in their own order.
func pick[T any](flagName, list string, items []T, name func(T) string) (picked []T, err error) {
	wanted, known := strings.Split(list, ","), []string{}
	for _, item := range items {
		if known = append(known, name(item)); slices.Contains(wanted, name(item)) {
			picked = append(picked, item)
		}
	}
	for _, w := range wanted {
		if !slices.Contains(known, w) {
			return nil, fmt.Errorf("%s: unknown name %q; use some of %s", flagName, w, strings.Join(known, ","))
		}
	}
	return picked, nil
}
