package bulk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

// ErrDeclaring marks a failure to declare a keyed state.
var ErrDeclaring = errors.New("declaring")

// Importer loads one input.
type Importer struct {
	// Client should have one session, so that a rollback stops the import.
	Client *keel.Client
	// ID names the import. A run continues the earlier runs with its ID.
	ID string
	// EventTime is that of the records of states with a TTL in event time.
	EventTime time.Time
	// Patience bounds each step; 0 is no limit.
	Patience time.Duration
	DryRun   bool
	Note     func(string)
	// Append lets Export add to list, reducing and aggregating states that have data.
	Append bool
	// BadRows, if set, gets the rows that CSV and JSONLines cannot read, and they continue.
	BadRows io.Writer

	// Imported counts the records of this run, and Skipped those of earlier runs.
	Imported, Skipped atomic.Int64
	// Rejected counts the rows written to BadRows.
	Rejected atomic.Int64
	// throttled says that a quota was noted.
	throttled atomic.Bool
	// Wrote says that this run has or may have written records.
	Wrote atomic.Bool

	needsEmpty bool // the input is an export, and Append is off
}

// wrote notes the outcome of a write and returns its error.
func (im *Importer) wrote(err error) error {
	if e, ok := errors.AsType[*keel.Error](err); !ok || e.Outcome != keel.OutcomeNotApplied {
		im.Wrote.Store(true)
	}
	return err
}

// CSV loads a table into a state. A declaration without a kind names an existing state.
func (im *Importer) CSV(ctx context.Context, in io.Reader, d keel.Declaration, c Columns, f Dialect) error {
	return im.keyed(ctx, d, func(d keel.Declaration) (records, error) {
		next, header, err := csvRecords(in, d, im.doubting(c), f, im.Note)
		return im.screened(next, c, f.preamble(header)), err
	})
}

// JSONLines is CSV for one JSON object per line. Of the dialect it uses the encoding.
func (im *Importer) JSONLines(ctx context.Context, in io.Reader, d keel.Declaration, c Columns, f Dialect) error {
	r, err := newJSONReader(in, false, f.Encoding)
	if err != nil {
		return err
	}
	return im.keyed(ctx, d, func(d keel.Declaration) (records, error) {
		next, err := r.records(d, im.doubting(c))
		return im.screened(next, c, f.preamble("")), err
	})
}

// keyed declares a state only after the columns are found to fit it.
func (im *Importer) keyed(ctx context.Context, d keel.Declaration, open func(keel.Declaration) (records, error)) error {
	d, err := im.find(ctx, d)
	if err != nil {
		return err
	}
	next, err := open(d)
	if err != nil {
		return err
	}
	if !im.DryRun {
		declaring, cancel := step(ctx, im.Patience)
		defer cancel()
		name, drop := d.Keyspace+"/"+d.Name, dropCommand(d)
		if d, _, err = im.Client.Declare(declaring, d); errors.Is(err, keel.ErrConflict) {
			return fmt.Errorf("%w %s: %w; if a failed import left the declaration, delete the state and its data with %s", ErrDeclaring, name, err, drop)
		} else if err != nil {
			return fmt.Errorf("%w %s: %w", ErrDeclaring, name, err)
		}
	}
	if d.TTL != nil {
		im.Note(fmt.Sprintf("%s/%s has a TTL of %v, which starts again for the imported records", d.Keyspace, d.Name, d.TTL.Duration))
	}
	if d.Feed != nil {
		im.Note(fmt.Sprintf("%s/%s has a change feed, in which the imported records appear as changes", d.Keyspace, d.Name))
	}
	im.noteRate(ctx, d.Keyspace)
	return im.load(ctx, d, next)
}

// find returns what to declare. An existing state keeps its TTL: a shorter one would delete data.
func (im *Importer) find(ctx context.Context, d keel.Declaration) (keel.Declaration, error) {
	if d.Name == markerState {
		return d, invalid("NAME", markerState+" holds the progress of imports; use another name")
	}
	ctx, cancel := step(ctx, im.Patience)
	defer cancel()
	old, err := im.Client.FindState(ctx, d.Keyspace, d.Name)
	switch undeclared := errors.Is(err, keel.ErrUndeclared); {
	case d.Kind == keel.KindBranched || old.Kind == keel.KindBranched:
		return d, refuseBranched(d.Keyspace + "/" + d.Name)
	case d.Kind == keel.KindJob || old.Kind == keel.KindJob:
		return d, refuseJob(d.Keyspace + "/" + d.Name)
	case undeclared && d.Kind != "":
		return d, nil
	case undeclared:
		return d, fmt.Errorf("%w; --kind declares it as part of the import", err)
	case err != nil:
		return d, err
	case d.Kind == "":
		d = old
		d.Schema, d.CodecVersion = "", 0
	case d.TTL != nil && (old.TTL == nil || *old.TTL != *d.TTL):
		im.Note(fmt.Sprintf("%s/%s exists, so the TTL in the file is not applied", d.Keyspace, d.Name))
	}
	if d.Feed != nil && (old.Feed == nil || *feedHeadingOf(old.Feed) != *feedHeadingOf(d.Feed)) {
		im.Note(fmt.Sprintf("%s/%s exists, so the change feed in the file is not applied; keelctl state declare --feed sets one", d.Keyspace, d.Name))
	}
	if d.ID, d.TTL, d.Feed = 0, nil, nil; im.DryRun {
		d.ID = old.ID
	}
	return d, nil
}

// Export loads a file of Exporter.JSONLines. If into is not empty, it replaces the file's keyspace.
func (im *Importer) Export(ctx context.Context, in io.Reader, into string) error {
	r, err := newJSONReader(in, true, nil)
	if err != nil {
		return err
	}
	im.needsEmpty = !im.Append
	names := &renamer{into: into, seen: map[string]bool{}}
	var jobs []*pendingJob
	for err = r.readVersion(im.Note); err == nil; {
		var h heading
		if h, err = r.heading(); err != nil {
			return err
		}
		switch err = r.refuse(names.rename(h)); {
		case err != nil:
		case h.Job != nil && len(names.seen) > len(jobs)+1:
			return r.line.Refuse("the job follows a state; put jobs first")
		case h.Job != nil:
			var job *pendingJob
			job, err = im.readJob(ctx, r, h.Job)
			jobs = append(jobs, job)
		case h.State != nil:
			if s := h.State; s.UserKeyType == keel.Bytes.Type() && s.ValueType == s.UserKeyType {
				im.Note(fmt.Sprintf("if %s/%s holds a join, do not continue it from this copy; restore a savepoint instead", s.Keyspace, s.Name))
			}
			err = im.keyed(ctx, h.State.declaration(), func(d keel.Declaration) (records, error) { return r.records(d, Columns{}) })
		case h.Broadcast != nil:
			err = im.broadcast(ctx, r, h.Broadcast)
		case h.OperatorList != nil:
			if err = im.operatorList(ctx, h.OperatorList); err != nil {
				return fmt.Errorf("line %d: %w", r.line.Line, err)
			}
			err = r.advance()
		default:
			line, err := r.lines.Next()
			if errors.Is(err, io.EOF) {
				return im.writeJobs(ctx, jobs)
			}
			return cmp.Or[error](err, line.Refuse("it follows the end of the export; import each export by itself"))
		}
	}
	return err
}

// renamer moves the states of an export to another keyspace, and refuses repeated ones.
type renamer struct {
	from, into string
	seen       map[string]bool
}

func (n *renamer) rename(h heading) error {
	var name *string // begins with the keyspace
	var keyspace, id string
	switch {
	case h.State != nil:
		name, keyspace, id = &h.State.Keyspace, h.State.Keyspace, "state "+h.State.Keyspace+"/"+h.State.Name
	case h.Job != nil:
		name, keyspace, id = &h.Job.Keyspace, h.Job.Keyspace, "state "+h.Job.String()
	case h.Broadcast != nil:
		name, keyspace, id = &h.Broadcast.Name, keyspaceOf(h.Broadcast.Name), "broadcast state "+h.Broadcast.Name
	case h.OperatorList != nil:
		name, keyspace, id = &h.OperatorList.Name, keyspaceOf(h.OperatorList.Name), "operator list "+h.OperatorList.Name
	default:
		return nil
	}
	if n.seen[id] {
		return fmt.Errorf("the %s appears twice; keep its records together", id)
	}
	if n.seen[id] = true; n.into == "" {
		return nil
	}
	if n.from = cmp.Or(n.from, keyspace); n.from != keyspace {
		return errors.New("the export has several keyspaces; to rename one, export it by itself")
	}
	*name = n.into + strings.TrimPrefix(*name, keyspace)
	return nil
}

// keyspaceOf is the keyspace of a broadcast state or operator list, as for roles.
func keyspaceOf(name string) string {
	if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
		return name[:dot]
	}
	return name
}
