package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/cmd/internal/bulk"
)

type importFlags struct {
	format, eventTime, badRows string
	dialect                    dialectFlags
	columns                    bulk.Columns
	state                      keel.Declaration
	importer                   bulk.Importer
}

// partlyImported is a failure after records were written, or may have been.
type partlyImported struct {
	err     error
	records int64
}

func (e *partlyImported) Unwrap() error { return e.err }
func (e *partlyImported) Error() string {
	return fmt.Sprintf("%v; records imported so far: %d; fix the cause and repeat the command to continue", e.err, e.records)
}

func (a *app) importCommand() *cobra.Command {
	o := &importFlags{}
	c := &cobra.Command{
		Use: "import FILE [KEYSPACE [NAME]]", Short: "Load JSON Lines or CSV, exactly once", Args: cobra.RangeArgs(1, 3),
		Long: `Load a file, or stdin for -.

With NAME, each row or line is one record for that state. Without it, FILE is a
JSON Lines export, and KEYSPACE gives its keyspace a new name.

The progress is stored with the data. After a failure or a kill, repeat the
command: no record is applied twice. The first bad line stops the import,
unless --bad-rows names a file for such lines.
Give a file whose name is reused, such as a daily one, its own --id each time.

Nothing is cleared first. A new import of an export stops at a list, reducing or
aggregating state that has data, unless you give --append.
A job's positions are written last; start its workers once the import has succeeded.`,
		Example: `  keelctl import shop.jsonl.gz staging
  keelctl import orders.csv shop spent --key-column customer --value-column cents --kind reducing --function sum --value-type int64
  keelctl import users.jsonl shop users --key-column id --value-column . --kind value --value-type json`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.check(a, cmd, args); err != nil {
				return usage(err)
			}
			return a.runImport(cmd, args[0], o)
		},
	}
	f := c.Flags()
	f.StringVar(&o.format, "format", "", "jsonl or csv (default: by the file's name, else by its first character)")
	f.StringVar(&o.importer.ID, "id", "", "name under which the progress is kept (default: the file's name without its directory and .gz)")
	f.BoolVar(&o.importer.DryRun, "dry-run", false, "check the records and write nothing; declarations and accumulators are not checked")
	f.BoolVar(&o.importer.Append, "append", false, "add an export to list, reducing and aggregating states that have data")
	f.StringVar(&o.eventTime, "event-time", "", "time of the records under a TTL in event time, as RFC 3339 or milliseconds (default: now)")
	f.StringSliceVar(&o.columns.Key, "key-column", nil,
		"column or field of the key, such as id or data.id; several make a tuple (default key)")
	f.StringSliceVar(&o.columns.UserKey, "user-key-column", nil, "the same for the user key of a map (default userKey)")
	f.StringSliceVar(&o.columns.Value, "value-column", nil, "column or field of the value; several make a JSON object; . is a whole JSON line (default value)")
	f.StringVar(&o.columns.Namespace, "namespace-column", "", "column or field of the namespace (default namespace, if present)")
	f.BoolVar(&o.columns.NoNamespace, "no-namespace", false, "ignore a column or field that is named namespace")
	f.StringVar(&o.badRows, "bad-rows", "", "write rows that cannot be read to this `file`, and continue (default: stop)")
	o.dialect.register(f)
	registerTimeFlags(f, &o.columns.Times)
	f.StringVar((*string)(&o.state.Kind), "kind", "", "declare the state as value, list, map, reducing, aggregating, event-timers or processing-timers")
	f.StringVar(&o.state.Function, "function", "", "with --kind, as in state declare")
	for name, t := range map[string]*keel.Type{"key-type": &o.state.KeyType, "user-key-type": &o.state.UserKeyType, "value-type": &o.state.ValueType} {
		f.TextVar(t, name, keel.String.Type(), "with --kind, a `type` as in state declare")
	}
	return c
}

func (o *importFlags) check(a *app, cmd *cobra.Command, args []string) (err error) {
	given := cmd.Flags().Changed
	switch {
	case slices.Contains(args, ""):
		return errors.New("FILE, KEYSPACE and NAME must not be empty")
	case len(args) < 3 && slices.ContainsFunc([]string{"kind", "key-column", "user-key-column", "value-column", "namespace-column", "text",
		"no-namespace", "bad-rows", "columns", "separator", "quotes", "encoding", "decimal-point",
		"time-unit", "time-zone"}, given):
		return errors.New("--kind, --bad-rows and the flags for columns and text need a state: keelctl import FILE KEYSPACE NAME")
	case o.state.Kind == "" && slices.ContainsFunc([]string{"key-type", "user-key-type", "value-type", "function"}, given):
		return errors.New("types and --function declare a state; add --kind")
	case o.columns.NoNamespace && o.columns.Namespace != "":
		return errors.New("give either --namespace-column or --no-namespace")
	case given("bad-rows") && (o.badRows == "" || o.badRows == "-"):
		return errors.New("--bad-rows: name a file")
	case len(o.importer.ID) > 255:
		return errors.New("--id: use at most 255 bytes")
	}
	if err := o.dialect.check(); err != nil {
		return err
	}
	if o.state.Kind != keel.KindMap && !given("user-key-type") {
		o.state.UserKeyType = keel.Type{}
	}
	if fixed, has := fixedValueTypes[o.state.Kind]; has && !given("value-type") {
		o.state.ValueType = fixed
	}
	names := append(args, "", "")
	o.state.Keyspace, o.state.Name = names[1], names[2]
	o.importer.ID, o.importer.EventTime = cmp.Or(o.importer.ID, strings.TrimSuffix(filepath.Base(args[0]), ".gz")), time.Now()
	if o.format, err = fileFormat(o.format, args[0]); err == nil && given("event-time") {
		o.importer.EventTime, err = a.parseEventTime("--event-time", o.eventTime)
	}
	return err
}

func (a *app) runImport(cmd *cobra.Command, path string, o *importFlags) error {
	ctx, cancel, patience := a.bulkLimits(cmd)
	defer cancel()
	in, err := a.openInput(ctx, path)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	start, started := a.starting(ctx)
	defer started()
	if _, err = a.connect(start, keel.WithOneSession()); err != nil {
		return err
	}
	if err := a.client.Ready(start); err != nil {
		return err
	}
	im, began := &o.importer, time.Now()
	if im.DryRun {
		a.warnOfOutage(ctx)
	}
	note, stop := a.showProgress("importing", func() (meter, int64) {
		return bytesMeter(in.read.Load(), in.size), im.Imported.Load() + im.Skipped.Load()
	})
	im.Client, im.Patience, im.Note = a.client, patience, note
	err = im.Run(ctx, func() error { return o.loadKeepingBadRows(ctx, in, path) })
	stop()
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = fmt.Errorf("%w: the input is truncated; copy or compress it again", err)
	case errors.Is(err, bulk.ErrDeclaring) && errors.Is(err, keel.ErrInvalid) && o.state.Function != "" && !cmd.Flags().Changed("value-type"):
		err = fmt.Errorf("%w; --value-type is string by default, so give int64 or float64 for numbers", err)
	}
	imported, skipped := im.Imported.Load(), im.Skipped.Load()
	switch {
	case err != nil && im.Wrote.Load():
		return &partlyImported{err, imported + skipped}
	case err != nil:
		return err
	case im.Rejected.Load() > 0 && imported+skipped == 0:
		return fmt.Errorf("none of the %d rows can be read; they are in %s", im.Rejected.Load(), o.badRows)
	case im.Rejected.Load() > 0:
		a.prose("note: rows that were not imported: %d; correct them in %s and import that file", im.Rejected.Load(), o.badRows)
	case imported+skipped == 0:
		a.prose("note: the input has no records")
	case imported == 0:
		a.prose("note: all of it was imported before; to apply it again, give a new --id")
	}
	return a.printDone("Import", record{{Name: "id", Value: im.ID}, {Name: "imported", Value: imported}, {Name: "skipped", Value: skipped},
		{Name: "rejected", Value: im.Rejected.Load(), Wide: o.badRows == ""},
		{Name: "seconds", Value: float64(time.Since(began).Milliseconds()) / 1000}, {Name: "dryRun", Value: im.DryRun, Wide: !im.DryRun}})
}

func (o *importFlags) load(ctx context.Context, source io.Reader) error {
	if o.state.Name == "" {
		return o.importer.Export(ctx, source, o.state.Keyspace)
	}
	in := bufio.NewReader(source)
	head, _ := in.Peek(16) // the pipe repeats its error
	if o.format == formatCSV || o.format == "" && !bytes.HasPrefix(bytes.TrimLeft(head, "\ufeff \t\r\n"), []byte("{")) {
		return o.importer.CSV(ctx, in, o.state, o.columns, o.dialect.Dialect)
	}
	if d := o.dialect; d.Text != "" || d.Decimal != 0 || len(d.Names) > 0 || d.Separator != 0 || d.Quotes != "" {
		return usage(errors.New("--text, --columns, --separator, --quotes, --decimal-point and --decimal-comma are for CSV; leave them out"))
	}
	return o.importer.JSONLines(ctx, in, o.state, o.columns, o.dialect.Dialect)
}

func (o *importFlags) loadKeepingBadRows(ctx context.Context, source io.Reader, path string) error {
	if o.badRows == "" {
		return o.load(ctx, source)
	}
	file, err := openBadRows(o.badRows, path)
	if err != nil {
		return err
	}
	o.importer.BadRows = file
	return cmp.Or(o.load(ctx, source), file.Close())
}
