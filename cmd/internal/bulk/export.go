package bulk

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// Exporter writes the states that Select has chosen.
type Exporter struct {
	Source Source
	Out    io.Writer
	// Lacks names the key groups that the source lacks, if any. An import repeats it.
	Lacks string
	// Omitted names the branched states that Select has left out. An import repeats them.
	Omitted []string
	// NoJobs makes Select leave jobs out.
	NoJobs bool
	// Patience bounds the wait for each record; 0 is no limit.
	Patience time.Duration
	// Exported counts records. Done of Total key groups are written, over all states.
	Exported, Done, Total atomic.Int64

	jobs      []keel.Declaration
	keyed     []keel.Declaration
	nonKeyed  []keel.NonKeyedState
	keyGroups int
	line      []byte
}

// Select chooses one state, a keyspace, or with empty names all that the client may read.
func (ex *Exporter) Select(ctx context.Context, keyspace, name string) (err error) {
	if ex.keyed, err = ex.Source.States(ctx, keyspace); err != nil {
		return err
	}
	ex.keyed = slices.DeleteFunc(ex.keyed, func(d keel.Declaration) bool { return d.Name == markerState || name != "" && d.Name != name })
	slices.SortFunc(ex.keyed, func(a, b keel.Declaration) int {
		return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Name, b.Name))
	})
	if ex.nonKeyed, err = ex.Source.NonKeyedStates(ctx); err != nil {
		return err
	}
	ex.nonKeyed = slices.DeleteFunc(ex.nonKeyed, func(s keel.NonKeyedState) bool {
		return keyspace != "" && keyspaceOf(s.Name) != keyspace || name != "" && s.Name != keyspace+"."+name
	})
	ex.omitBranched()
	ex.setJobsAside()
	if keyspace != "" && len(ex.jobs)+len(ex.keyed)+len(ex.nonKeyed) == 0 {
		if len(ex.Omitted) > 0 {
			return refuseBranched(ex.Omitted[0])
		}
		return keel.NewError(keel.ErrUndeclared, keel.OutcomeNotApplied, keyspace+"/"+cmp.Or(name, "*"), "there is nothing to export; see keelctl state list")
	}
	ex.keyGroups, err = ex.Source.KeyGroups(ctx)
	ex.Total.Store(int64(ex.keyGroups * (len(ex.jobs) + len(ex.keyed))))
	return err
}

// JSONLines writes the states with their declarations.
func (ex *Exporter) JSONLines(ctx context.Context) error {
	version := formatVersion
	if len(ex.jobs) > 0 || slices.ContainsFunc(ex.keyed, needsJobsVersion) {
		version = jobsVersion
	}
	spans, err := ex.readSpans(ctx)
	if err != nil {
		return err
	}
	if len(spans) > 0 {
		version = spansVersion
	}
	if err := ex.heading(heading{Keelstate: "export", Version: version, Lacks: ex.Lacks, Omits: strings.Join(ex.Omitted, ", ")}); err != nil {
		return err
	}
	positions, err := ex.writeJobs(ctx, spans)
	if err != nil {
		return err
	}
	for _, d := range ex.keyed {
		if err := ex.heading(heading{State: headingOf(d)}); err != nil {
			return err
		}
		if err := ex.items(ctx, appendJSONItem, d); err != nil {
			return err
		}
	}
	for _, s := range ex.nonKeyed {
		export := ex.operatorList
		if s.Distribution == "" {
			export = ex.broadcast
		}
		if err := export(ctx, s); err != nil {
			return fmt.Errorf("exporting %s: %w", s.Name, err)
		}
	}
	if err := ex.checkJobsRested(ctx, positions, spans); err != nil {
		return err
	}
	return ex.heading(heading{End: true})
}

// CSV writes one keyed state as a table, and returns the number of escaped cells.
func (ex *Exporter) CSV(ctx context.Context, verbatim bool) (escaped int64, err error) {
	if len(ex.jobs) > 0 {
		return 0, refuseJob(ex.jobs[0].Keyspace + "/" + ex.jobs[0].Name)
	}
	if len(ex.keyed) != 1 {
		return 0, invalid("--format", "CSV holds one keyed state; use jsonl")
	}
	if _, err := io.WriteString(ex.Out, csvHeader(ex.keyed[0])); err != nil {
		return 0, err
	}
	w := csvWriter{verbatim: verbatim}
	err = ex.items(ctx, w.appendItem, ex.keyed[0])
	return w.escaped, err
}

func (ex *Exporter) heading(h heading) error {
	encoder := json.NewEncoder(ex.Out)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(h)
}

type itemFormat func([]byte, *keel.Declaration, keel.RawItem) ([]byte, error)

func (ex *Exporter) item(format itemFormat, d *keel.Declaration, it keel.RawItem) (err error) {
	if ex.line, err = format(ex.line[:0], d, it); err != nil {
		return err
	}
	ex.Exported.Add(1)
	_, err = ex.Out.Write(ex.line)
	return err
}

func (ex *Exporter) items(ctx context.Context, format itemFormat, d keel.Declaration) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	patience, before := cmp.Or(ex.Patience, math.MaxInt64), ex.Done.Load()
	stalled := time.AfterFunc(patience, func() {
		cancel(keel.NewError(keel.ErrUnavailable, keel.OutcomeNotApplied, "", fmt.Sprintf("no record came for %v; see keelctl cluster status", patience)))
	})
	defer stalled.Stop()
	err := ex.Source.Each(ctx, d, func(it keel.RawItem) error {
		stalled.Stop() // a slow reader of the output does not count
		defer stalled.Reset(patience)
		g, err := keygroup.GroupOfKey(d.KeyType, it.Key, ex.keyGroups)
		ex.Done.Store(before + int64(g))
		return cmp.Or(err, ex.item(format, &d, it))
	})
	if err != nil {
		return fmt.Errorf("exporting %s/%s: %w", d.Keyspace, d.Name, cmp.Or(context.Cause(ctx), err))
	}
	ex.Done.Store(before + int64(ex.keyGroups))
	return nil
}
