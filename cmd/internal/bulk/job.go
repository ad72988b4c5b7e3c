package bulk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

// Jobs come first in a file. So an export has read their positions before any state, and an
// import can refuse them before it writes anything.

type jobHeading struct {
	Keyspace string    `json:"keyspace"`
	Name     string    `json:"name"`
	KeyType  keel.Type `json:"keyType"`
	// KeyGroups is how many the source has. It decides which keys a position describes.
	KeyGroups int          `json:"keyGroups"`
	Spans     spanHeadings `json:"spans,omitempty"`
}

func (h *jobHeading) valid() bool {
	return h.KeyType.IsKey() && h.KeyGroups > 0 && h.KeyGroups <= keygroup.MaxM && h.Spans.valid(h.KeyGroups)
}

func (h *jobHeading) String() string { return h.Keyspace + "/" + h.Name }

// positionRun is neighbouring key groups at one position, which is not empty.
type positionRun struct {
	keel.KeyGroups
	position []byte
}

func runsOf(owners []keel.GroupOwner) (runs []positionRun) {
	for _, o := range owners {
		switch g, last := keygroup.Group(o.Group), len(runs)-1; {
		case len(o.Position) == 0:
		case last >= 0 && runs[last].Hi == g && bytes.Equal(runs[last].position, o.Position):
			runs[last].Hi++
		default:
			runs = append(runs, positionRun{keel.KeyGroups{Lo: g, Hi: g + 1}, o.Position})
		}
	}
	return runs
}

func (p positionRun) appendLine(dst []byte) []byte {
	return append(appendValue(fmt.Appendf(dst, `{"lo":%d,"hi":%d,"position":`, p.Lo, p.Hi), p.position), "}\n"...)
}

// positionRun decodes the current line, whose key groups must be in rest.
func (r *jsonReader) positionRun(rest keel.KeyGroups) (positionRun, error) {
	var bounds [2]keygroup.Group
	for i, name := range []string{"lo", "hi"} {
		text, _ := r.fields.get(name) // empty if it is missing or repeated
		n, err := strconv.ParseUint(text, 10, 16)
		if err != nil || len(r.fields) != 3 {
			return positionRun{}, errors.New(`a job's record has the key groups "lo" and "hi", a "position", and no other field`)
		}
		bounds[i] = keygroup.Group(n)
	}
	groups := keel.KeyGroups{Lo: bounds[0], Hi: bounds[1]}
	if groups.Lo < rest.Lo || groups.Lo >= groups.Hi || groups.Hi > rest.Hi {
		return positionRun{}, fmt.Errorf(`"lo" and "hi" are %s; use a range within %s, after that of the line before`, groups, rest)
	}
	position, err := encode(r, []string{"position"}, keygroup.Bytes, owner.MaxPositionBytes)
	if err == nil && len(position) == 0 {
		err = errors.New(`"position" is empty; remove the line`)
	}
	return positionRun{groups, position}, err
}

// positionRuns reads up to the next heading.
func (r *jsonReader) positionRuns(keyGroups int) (runs []positionRun, _ error) {
	for rest := keygroup.FullRange(keyGroups); ; {
		if err := r.advance(); err != nil || r.atHeading() {
			return runs, err
		}
		run, err := r.positionRun(rest)
		if err != nil {
			return nil, r.refuse(err)
		}
		runs, rest.Lo = append(runs, run), run.Hi
	}
}

func refuseJob(name string) error {
	return keel.NewError(keel.ErrWrongKind, keel.OutcomeNotApplied, name,
		"a job holds positions, not rows; export its keyspace as JSON Lines and import that file without NAME, or print them with keelctl job show")
}

// setJobsAside moves the jobs out of the keyed states.
func (ex *Exporter) setJobsAside() {
	ex.jobs = nil
	ex.keyed = slices.DeleteFunc(ex.keyed, func(d keel.Declaration) bool {
		if d.Kind == keel.KindJob && !ex.NoJobs {
			ex.jobs = append(ex.jobs, d)
		}
		return d.Kind == keel.KindJob
	})
}

// committed returns the job's key groups that have a position.
func (ex *Exporter) committed(ctx context.Context, d keel.Declaration) ([]keel.GroupOwner, error) {
	ctx, cancel := step(ctx, ex.Patience)
	defer cancel()
	owners, err := ex.Source.Owners(ctx, d)
	if err != nil {
		return nil, fmt.Errorf("exporting %s/%s: %w", d.Keyspace, d.Name, err)
	}
	return slices.DeleteFunc(owners, func(o keel.GroupOwner) bool { return len(o.Position) == 0 }), nil
}

// writeJobs returns what it has written, for checkJobsRested.
func (ex *Exporter) writeJobs(ctx context.Context,
	spans map[uint32][]keel.Span) (written [][]keel.GroupOwner, _ error) {
	for _, d := range ex.jobs {
		owners, err := ex.committed(ctx, d)
		if err != nil {
			return nil, err
		}
		job := &jobHeading{d.Keyspace, d.Name, d.KeyType, ex.keyGroups, spanHeadingsOf(spans[d.ID])}
		if err := ex.heading(heading{Job: job}); err != nil {
			return nil, err
		}
		for _, run := range runsOf(owners) {
			ex.Exported.Add(1)
			if _, err := ex.Out.Write(run.appendLine(nil)); err != nil {
				return nil, err
			}
		}
		written = append(written, owners)
		ex.Done.Add(int64(ex.keyGroups))
	}
	return written, nil
}

// checkJobsRested fails if a position was committed since writeJobs. The states may then hold
// records that the job would apply again. The time shows a position that was stored anew.
func (ex *Exporter) checkJobsRested(ctx context.Context, written [][]keel.GroupOwner,
	spans map[uint32][]keel.Span) error {
	spansNow, err := ex.readSpans(ctx)
	if err != nil {
		return err
	}
	for i, d := range ex.jobs {
		now, err := ex.committed(ctx, d)
		if err != nil {
			return err
		}
		if !slices.EqualFunc(written[i], now, func(a, b keel.GroupOwner) bool {
			return a.Group == b.Group && bytes.Equal(a.Position, b.Position) && a.Committed.Equal(b.Committed)
		}) || !slices.Equal(spans[d.ID], spansNow[d.ID]) {
			return conflict(d.Keyspace+"/"+d.Name, "the job's positions moved during the export, so they do not describe the exported states; "+
				"stop its workers and export again, export a checkpoint with keelstate-node export, or leave jobs out with --no-jobs")
		}
	}
	return nil
}
