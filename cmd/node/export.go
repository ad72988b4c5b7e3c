package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/cmd/internal/bulk"
	"github.com/keelstate/keelstate/cmd/internal/cliout"
	"github.com/keelstate/keelstate/cmd/internal/outfile"
	"github.com/keelstate/keelstate/cmd/node/internal/offlineexport"
	"github.com/keelstate/keelstate/cmd/node/internal/proclimits"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/mem"
	"github.com/keelstate/keelstate/engine/rocks"
	"github.com/keelstate/keelstate/internal/base"
)

// exportMemory is the budget of the engine that reads the copies.
const exportMemory = 256 << 20

// partialError is an export that was written although it lacks key groups.
type partialError struct{ error }

type exportFlags struct {
	from                            []string
	file, workDir                   string
	overwrite, partial, keepExpired bool
}

func newExportCommand(environ []string) *cobra.Command {
	var o exportFlags
	c := &cobra.Command{
		Use:   "export --from URI-OR-DATA-DIR [KEYSPACE [NAME]]",
		Short: "Export a checkpoint, a savepoint or a stopped node's data for keelctl import",
		Long: `Writes what keelctl export would write, without a cluster. The source is only read.

--from is the uri or path of a checkpoint or savepoint, or the data directory of a stopped
node. Repeat it to combine the directories of several nodes; each shard then comes from
the one with its newest log.

A directory is read to the end of its Raft log, whose last writes may never have been
acknowledged. It cannot know of writes that other nodes committed without it. If it
lacks key groups, they are listed and nothing is written. With --partial the rest is
written, and the exit code is 3. --partial also reads the stores of a directory that has
lost its Raft log, up to their last flush.`,
		Example: `  keelstate-node export --from s3://backups/prod/CLUSTER/checkpoints/42 shop --file shop.jsonl.gz
  keelstate-node export --from /mnt/n1 --from /mnt/n2 shop | keelctl import - shop-restored`,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := loadAndWarn(cmd, environ)
			if err != nil {
				return err
			}
			source, err := o.check(args, c)
			if err != nil {
				return err
			}
			// The copies are removed after an interrupt and a closed pipe too.
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
			defer stop()
			return source.withRemedy(o.run(ctx, source, append(args, "", ""), cmd.OutOrStdout(), cmd.ErrOrStderr()))
		},
	}
	f := c.Flags()
	f.StringArrayVar(&o.from, "from", nil, "checkpoint, savepoint or data directory (required)")
	f.StringVar(&o.file, "file", "-", "file to write, compressed if it ends in .gz; - for stdout")
	f.BoolVar(&o.overwrite, "overwrite", false, "replace an existing file")
	f.BoolVar(&o.partial, "partial", false,
		"export directories that lack key groups or their Raft log, and exit with 3")
	f.BoolVar(&o.keepExpired, "keep-expired", false, "keep values whose TTL ran out after the source was written")
	f.StringVar(&o.workDir, "work-dir", "", "directory with room for a temporary copy of the source (default: $TMPDIR, or /tmp)")
	register(f, objectStoreSettings())
	return c
}

func (o *exportFlags) check(args []string, c *config) (s exportSource, err error) {
	switch info, err := os.Lstat(o.file); {
	case len(o.from) == 0 || slices.Contains(o.from, ""):
		return s, usagef("--from: name a checkpoint, a savepoint or the data directory of a stopped node")
	case len(args) > 2 || slices.Contains(args, "") || o.file == "":
		return s, usagef("give at most KEYSPACE and NAME; they and --file must not be empty")
	case strings.HasSuffix(strings.TrimSuffix(strings.ToLower(o.file), ".gz"), ".csv"):
		return s, usagef("--file: this command writes only JSON Lines; name a .jsonl file, or import that and use keelctl export --format csv")
	case o.file == "-" || err != nil:
	case !info.Mode().IsRegular():
		return s, usagef("--file: %s is not a regular file; name one, or redirect stdout", o.file)
	case !o.overwrite:
		return s, fmt.Errorf("%s exists; add --overwrite to replace it", o.file)
	}
	if s, err = locate(o.from, c); err != nil {
		return s, err
	}
	if s.contains(cmp.Or(o.workDir, os.TempDir())) || o.file != "-" && s.contains(filepath.Dir(o.file)) {
		return s, usagef("--file and --work-dir must be outside the source")
	}
	return s, nil
}

func exportDriver(name string) (engine.Driver, error) {
	if name != rocks.Name && name != mem.Name {
		return nil, fmt.Errorf("the engine %q is unknown: %w", name, base.ErrFormatVersion)
	}
	if name == mem.Name {
		return mem.NewDriver(), nil
	}
	rocks.LimitOpenFiles(engineFiles(proclimits.Read()))
	return rocks.NewDriver(rocks.Options{MemoryBytes: exportMemory})
}

func (o *exportFlags) run(ctx context.Context, source exportSource, names []string, stdout, stderr io.Writer) (err error) {
	options := cluster.OfflineOptions{Driver: exportDriver, WithoutLog: o.partial}
	if !o.keepExpired {
		options.NowMs = uint64(time.Now().UnixMilli())
	}
	if options.WorkDir, err = os.MkdirTemp(o.workDir, "keelstate-export-"); err != nil {
		return fmt.Errorf("%w; give --work-dir a writable directory", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(options.WorkDir)) }()
	r, err := source.open(ctx, options)
	if errors.Is(err, syscall.ENOSPC) {
		return errors.New(err.Error() + "; give --work-dir a directory with room for a copy of the source")
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	for _, note := range r.Notes {
		fmt.Fprintln(stderr, "note:", cliout.Escape(note))
	}
	ex := &bulk.Exporter{Source: offlineexport.Source(r)}
	if err := ex.Select(ctx, names[0], names[1]); errors.Is(err, keel.ErrUndeclared) {
		return fmt.Errorf("the source has no state %s/%s; leave out the names to export all that it has", names[0], cmp.Or(names[1], "*"))
	} else if err != nil {
		return err
	}
	for _, note := range ex.Notes() {
		fmt.Fprintln(stderr, "note:", cliout.Escape(note))
	}
	if ex.Total.Load() > 0 || r.OldMetadata { // broadcast and operator state has no key groups
		ex.Lacks = reportGaps(stderr, r)
	}
	if ex.Lacks != "" && !o.partial {
		return fmt.Errorf("the source lacks key groups %s; add the directories of the nodes named above with more --from, or export the rest with --partial", ex.Lacks)
	}
	err = outfile.Write(o.file, stdout, func(w io.Writer) error {
		ex.Out = w
		return ex.JSONLines(ctx)
	})
	if err != nil {
		return err
	}
	if r.Expired {
		fmt.Fprintln(stderr, "note: values whose TTL has run out since were left out; --keep-expired keeps them")
	}
	fmt.Fprintf(stderr, "exported %d records\n", ex.Exported.Load())
	if ex.Lacks != "" {
		return partialError{fmt.Errorf("the export is partial: it lacks key groups %s", ex.Lacks)}
	}
	return nil
}

// reportGaps prints why key groups are missing, and returns their ranges.
func reportGaps(w io.Writer, r *cluster.OfflineReader) string {
	var ranges []string
	for _, gap := range r.Gaps {
		state := "missing"
		if gap.Stale {
			state = "out of date"
		}
		fmt.Fprintf(w, "key groups %s are %s: %s\n", gap.Range, state, cliout.Escape(gap.Reason))
		ranges = append(ranges, gap.Range.String())
	}
	if len(ranges) == 0 {
		return ""
	}
	return fmt.Sprintf("%s of %d", strings.Join(ranges, " "), r.KeyGroups)
}
