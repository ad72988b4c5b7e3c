package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/cmd/internal/bulk"
	"github.com/keelstate/keelstate/cmd/internal/outfile"
)

type exportFlags struct {
	file, format                string
	overwrite, verbatim, noJobs bool
}

func (a *app) exportCommand() *cobra.Command {
	var o exportFlags
	c := &cobra.Command{
		Use: "export [KEYSPACE [NAME]]", Short: "Write state as JSON Lines or CSV", Args: cobra.MaximumNArgs(2), ValidArgsFunction: a.completeKeyspaces,
		Long: `Write one state, a keyspace, or everything that you may read.

JSON Lines keeps declarations and content for keelctl import. It does not keep
versions, the age of entries under a TTL, watermarks or acceleration switches,
and a join cannot continue from it. CSV is a table of one keyed state.
Branched states are left out, with a note.

An export is not a snapshot: stop the writers, or use a savepoint. It fails if
a job's positions move meanwhile, unless --no-jobs leaves jobs out.`,
		Example: `  keelctl export shop --file shop.jsonl.gz
  keelctl export shop balance --format csv > balance.csv`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.check(args); err != nil {
				return err
			}
			ctx, cancel, patience := a.bulkLimits(cmd)
			defer cancel()
			start, started := a.starting(ctx)
			defer started()
			client, err := a.connect(start)
			if err != nil {
				return err
			}
			source, err := bulk.Cluster(start, client)
			if err != nil {
				return err
			}
			ex, names := &bulk.Exporter{Source: source, Patience: patience, NoJobs: o.noJobs}, append(args, "", "")
			if err := ex.Select(start, names[0], names[1]); err != nil {
				return err
			}
			for _, note := range ex.Notes() {
				a.prose("note: %s", note)
			}
			return a.export(ctx, ex, o)
		},
	}
	f := c.Flags()
	f.StringVar(&o.file, "file", "-", "file to write, compressed if it ends in .gz; - for stdout")
	f.StringVar(&o.format, "format", "", "jsonl or csv (default: by the file's name, else jsonl)")
	f.BoolVar(&o.overwrite, "overwrite", false, "replace an existing file")
	f.BoolVar(&o.noJobs, "no-jobs", false, "leave jobs and their positions out, so that their workers may keep running")
	f.BoolVar(&o.verbatim, "verbatim", false, "CSV for programs: do not escape formulas and control characters")
	return c
}

func (o *exportFlags) check(args []string) (err error) {
	if o.format, err = fileFormat(o.format, o.file); err != nil {
		return err
	}
	switch info, err := os.Lstat(o.file); {
	case o.file == "" || slices.Contains(args, ""):
		return usage(errors.New("KEYSPACE, NAME and --file must not be empty"))
	case o.format == formatCSV && len(args) != 2:
		return usage(errors.New("CSV holds one keyed state; give KEYSPACE and NAME"))
	case o.file == "-" || err != nil:
	case !info.Mode().IsRegular():
		return usage(fmt.Errorf("--file: %s is not a regular file; name one, or redirect stdout", o.file))
	case !o.overwrite:
		return keel.NewError(keel.ErrConflict, keel.OutcomeNotApplied, "--file", o.file+" exists; add --overwrite to replace it")
	}
	return nil
}

func (a *app) export(ctx context.Context, ex *bulk.Exporter, o exportFlags) (err error) {
	var escaped int64
	write := func(w io.Writer) (err error) {
		if f, ok := a.stdout.(*os.File); o.file != "-" || !ok || !isTerminal(f) {
			_, stop := a.showProgress("exporting", func() (meter, int64) {
				return meter{uint64(ex.Done.Load()), uint64(ex.Total.Load()), "key groups"}, ex.Exported.Load()
			})
			defer stop()
		}
		ex.Out = w
		if o.format != formatCSV {
			return ex.JSONLines(ctx)
		}
		escaped, err = ex.CSV(ctx, o.verbatim)
		return err
	}
	err = outfile.Write(o.file, a.stdout, write)
	if err == nil && escaped > 0 {
		a.prose("note: cells escaped with a leading apostrophe: %d; keelctl import --text unescape restores them", escaped)
	}
	if err != nil || o.file == "-" {
		return err
	}
	if o.format == "" {
		a.prose("note: %s holds JSON Lines; for a spreadsheet, export one state to a .csv file", o.file)
	}
	return a.printDone("Export", record{{Name: "file", Value: o.file}, {Name: "records", Value: ex.Exported.Load()}, {Name: "escaped", Value: escaped},
		{Name: "omitted", Value: ex.Omitted}})
}
