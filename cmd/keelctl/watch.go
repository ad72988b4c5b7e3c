package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/cmd/internal/cliout"
)

// idleCursorEvery is how often an idle feed prints its cursor, which also finds a closed pipe.
const idleCursorEvery = 10 * time.Second

var feedStarts = map[string]keel.FeedStart{"now": keel.FromNow, "oldest": keel.FromOldest, "content": keel.FromContent}

type watchFlags struct {
	from, cursor, cursorFile string
	untilCaughtUp            bool
	limit                    uint64
}

func (a *app) watchCommand() *cobra.Command {
	var o watchFlags
	var c *cobra.Command
	c = a.dataCommand(verb{use: "watch KEYSPACE NAME", short: "Print the change feed of a state as JSON Lines, until interrupted", keyless: true, groups: true,
		kinds: []keel.Kind{keel.KindValue, keel.KindList, keel.KindMap, keel.KindReducing, keel.KindAggregating},
		example: `  keelctl watch shop balance
  keelctl watch shop balance --from content --cursor-file balance.cursor --until-caught-up >> balance.jsonl`,
		run: func(ctx context.Context, t *target, _ []string) error {
			if !a.given(c, "timeout") {
				ctx = c.Context()
			}
			w := &watcher{target: t, watchFlags: o, printer: a.printer()}
			if !a.given(c, "output") {
				w.printer.Format = "jsonl"
			}
			return w.run(ctx)
		}})
	c.Long = `watch prints a line of kind Change for each change, in order within each key group.
A line of kind Cursor follows them; --cursor continues after it. The state needs a
feed: keelctl state declare --feed.

While a shard cannot be read, watch keeps trying and prints a warning. Cursor lines
then have caughtUp false, and name the key groups in outages.

A cursor that has expired exits with 4; start again with --from content.`
	f := c.Flags()
	f.StringVar(&o.from, "from", "now", "where to start without a cursor: now, oldest (retained change) or content (all that the state holds)")
	f.StringVar(&o.cursor, "cursor", "", "continue after this cursor")
	f.StringVar(&o.cursorFile, "cursor-file", "", "keep the cursor in this `file`; if it exists, continue there and ignore --from and --cursor")
	f.BoolVar(&o.untilCaughtUp, "until-caught-up", false, "exit once every key group has been read to its end")
	f.Uint64Var(&o.limit, "limit", 0, "exit at the first cursor after this many changes, so more may be printed; 0 for no limit")
	c.MarkFlagsMutuallyExclusive("from", "cursor")
	a.completeFlag(c, "from", cobra.FixedCompletions([]string{"now", "oldest", "content"}, cobra.ShellCompDirectiveNoFileComp))
	return c
}

// watcher is one run of watch.
type watcher struct {
	*target
	watchFlags
	printer cliout.Printer
	// pending is the output of one page. It is written at once, so that only whole pages are printed.
	pending bytes.Buffer
	changes *cliout.Stream
	printed uint64
	// saved is the cursor that was printed last, at savedAt.
	saved    string
	savedAt  time.Time
	caughtUp bool
	// unread has the key groups that a warning has named, and outages their causes.
	unread  []keel.KeyGroups
	outages []string
}

func (w *watcher) options() (keel.WatchOptions, error) {
	start, known := feedStarts[w.from]
	o := keel.WatchOptions{Start: start, Cursor: w.cursor, KeyGroups: w.groups}
	switch {
	case !known:
		return o, fmt.Errorf("--from %q: use now, oldest or content; --cursor takes a cursor", w.from)
	case w.given("cursor") && w.cursor == "":
		return o, errors.New("--cursor: it is empty; give a cursor, or start with --from")
	case !w.given("cursor-file"):
		return o, nil
	}
	stored, err := readCursorFile(w.cursorFile)
	if err != nil {
		return o, fmt.Errorf("--cursor-file: %w", err)
	}
	o.Cursor = cmp.Or(stored, o.Cursor)
	return o, nil
}

func (w *watcher) run(ctx context.Context) error {
	o, err := w.options()
	if err != nil {
		return usage(err)
	}
	pipe := make(chan os.Signal, 1) // makes a closed stdout an error of the write, not the end of the process
	signal.Notify(pipe, syscall.SIGPIPE)
	defer signal.Stop(pipe)
	w.printer.Out = &w.pending
	w.changes = w.printer.Stream("Change")
	err = w.follow(ctx, o)
	if w.saved != "" && cliout.IsTable(w.printer.Format) {
		w.app.prose("note: to continue, give --cursor %s", w.saved)
	}
	if errors.Is(err, syscall.EPIPE) {
		return nil
	}
	if e, ok := errors.AsType[*keel.Error](err); ok && e.Field == "cursor" {
		e.Hint += "; " + w.restart()
	}
	return err
}

// restart says how to go on without the cursor.
func (w *watcher) restart() string {
	const discardCopy = ", and first empty any copy that you have built, because it has missed deletions"
	if w.cursorFile != "" {
		return "check that " + w.cursorFile + " belongs to this state; for a new start, remove " + w.cursorFile +
			" and give --from content" + discardCopy
	}
	return "for a new start, give --from content and no --cursor" + discardCopy
}

func (w *watcher) follow(ctx context.Context, o keel.WatchOptions) error {
	started := w.explainSlowStart(ctx)
	defer started()
	for page, err := range w.client.Raw(w.decl).Watch(ctx, o) {
		started()
		if err != nil {
			// A signal is how an endless watch ends. One with an end must not seem to have reached it.
			if errors.Is(ctx.Err(), context.Canceled) && w.saved != "" && !w.untilCaughtUp && w.limit == 0 {
				return nil
			}
			return err
		}
		if err := w.addChanges(page.Changes); err != nil {
			return err
		}
		news := w.noteOutages(page.Outages) || page.CaughtUp != w.caughtUp
		last := w.untilCaughtUp && page.CaughtUp || w.limit > 0 && w.printed >= w.limit && !page.Partial
		if last || w.pending.Len() > 0 || news || time.Since(w.savedAt) >= idleCursorEvery {
			if err := w.flush(ctx, page.Cursor(), page.CaughtUp); err != nil || last {
				return err
			}
		}
	}
	return nil
}

func (w *watcher) addChanges(changes []rawChange) error {
	for i := range changes {
		c := &changes[i]
		if name, set := c.Namespace.Bytes(); w.inSpace && c.Op != keel.ChangeReset && (!set || string(name) != w.name) {
			continue
		}
		r, err := w.changeRecord(c)
		if err == nil {
			err = w.changes.Print([]record{r})
		}
		if err != nil {
			return err
		}
		w.printed++
	}
	return nil
}

// flush prints the pending changes and their cursor, and only then stores the cursor.
func (w *watcher) flush(ctx context.Context, cursor string, caughtUp bool) error {
	if whole := (cliout.Printer{Out: &w.pending, Format: w.printer.Format}); !cliout.IsTable(whole.Format) {
		line := record{{Name: "cursor", Value: cursor}, {Name: "caughtUp", Value: caughtUp},
			{Name: "outages", Value: append([]string{}, w.outages...)}}
		if err := whole.Stream("Cursor").Print([]record{line}); err != nil {
			return err
		}
	}
	if err := w.write(ctx); err != nil {
		return err
	}
	moved := cursor != w.saved
	if w.saved, w.savedAt, w.caughtUp = cursor, time.Now(), caughtUp; moved && w.cursorFile != "" {
		return writeCursorFile(w.cursorFile, cursor, w.app.stdout)
	}
	return nil
}

// write gives up soon after the context has ended, because a pipe that nobody reads blocks for ever.
func (w *watcher) write(ctx context.Context) error {
	done := make(chan error, 1)
	go func() {
		_, err := w.pending.WriteTo(w.app.stdout)
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(w.app.asideFor()):
		return fmt.Errorf("the output is not being read, so its last line may be incomplete: %w", ctx.Err())
	}
}
