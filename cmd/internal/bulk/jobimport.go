package bulk

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// importLabel is the worker that keelctl job show names after an import.
const importLabel = "keelctl import"

// pendingJob is a job of the input. It is written after all else, so that no key group has a
// position without the records up to it.
type pendingJob struct {
	*jobHeading
	// runs are in the key groups of the target.
	runs []positionRun
	// began is from before the states were imported.
	began Incarnation
}

// readJob reads a job's records and checks that the target can take them. It writes nothing.
func (im *Importer) readJob(ctx context.Context, r *jsonReader, h *jobHeading) (*pendingJob, error) {
	runs, err := r.positionRuns(h.KeyGroups)
	if err != nil {
		return nil, err
	}
	ctx, cancel := step(ctx, im.Patience)
	defer cancel()
	j := &pendingJob{jobHeading: h, runs: runs}
	if j.began, err = CurrentIncarnation(ctx, im.Client); err != nil {
		return nil, err
	}
	keyGroups, err := live{im.Client}.KeyGroups(ctx)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(j.fit(keyGroups), j.fitSpans(keyGroups)); err != nil {
		return nil, err
	}
	if _, err = j.missing(ctx, im.Client); err != nil {
		return j, err
	}
	return j, j.checkSpans(ctx, im.Client)
}

// fit carries the positions over to another number of key groups, where keys are grouped
// differently. That is sound only if all keys are at one position.
func (j *pendingJob) fit(keyGroups int) error {
	if keyGroups == j.KeyGroups || len(j.runs) == 0 {
		return nil
	}
	covered := 0
	for _, run := range j.runs {
		if bytes.Equal(run.position, j.runs[0].position) {
			covered += run.Len()
		}
	}
	if covered != j.KeyGroups {
		return conflict(j.String(), fmt.Sprintf("the job's positions differ among the %d key groups of its source, and this cluster has %d; "+
			"import into a cluster with %[1]d, or let the workers flush at the same offsets and export again", j.KeyGroups, keyGroups))
	}
	j.runs = []positionRun{{keygroup.FullRange(keyGroups), j.runs[0].position}}
	return nil
}

// missing returns, for each run, the key groups that have no position in the target. Any position
// there that is not the input's is a conflict.
func (j *pendingJob) missing(ctx context.Context, c *keel.Client) ([][]keygroup.Group, error) {
	var owners []keel.GroupOwner
	switch d, err := c.FindState(ctx, j.Keyspace, j.Name); {
	case errors.Is(err, keel.ErrUndeclared):
	case err != nil:
		return nil, err
	case d.Kind != keel.KindJob || d.KeyType != j.KeyType:
		return nil, conflict(j.String(), fmt.Sprintf("the input has a job with keys of type %s, and this is of kind %s with keys of type %s; import into another keyspace",
			j.KeyType, d.Kind, d.KeyType))
	default:
		if owners, err = (live{c}).Owners(ctx, d); err != nil {
			return nil, err
		}
	}
	have := map[keygroup.Group][]byte{}
	for _, o := range owners {
		have[keygroup.Group(o.Group)] = o.Position
	}
	missing := make([][]keygroup.Group, len(j.runs))
	for i, run := range j.runs {
		for g := run.Lo; g < run.Hi; g++ {
			if len(have[g]) == 0 {
				missing[i] = append(missing[i], g)
			} else if bytes.Equal(have[g], run.position) {
				delete(have, g)
			}
		}
	}
	for _, o := range owners {
		if len(have[keygroup.Group(o.Group)]) > 0 {
			return nil, conflict(j.String(), fmt.Sprintf("the job has another position in key group %d, so it has run here; "+
				"import into another keyspace, or first drop the job and its states with keelctl state drop", o.Group))
		}
	}
	return missing, nil
}

func (im *Importer) writeJobs(ctx context.Context, jobs []*pendingJob) error {
	for _, j := range jobs {
		if err := im.writeJob(ctx, j); err != nil {
			return err
		}
	}
	return nil
}

// writeJob declares the job and fills in the positions that it lacks.
func (im *Importer) writeJob(ctx context.Context, j *pendingJob) error {
	worker, missing, err := im.claimJob(ctx, j)
	if err != nil {
		return err
	}
	for i, groups := range missing {
		if len(groups) == 0 {
			im.Skipped.Add(1)
			continue
		}
		for ; len(groups) > 0 && !im.DryRun; groups = groups[min(len(groups), requestMutations):] {
			if err := im.setPosition(ctx, worker, groups[:min(len(groups), requestMutations)], j.runs[i].position); err != nil {
				return fmt.Errorf("job %s: %w", j, err)
			}
		}
		im.Imported.Add(1)
	}
	return im.writeSpans(ctx, j)
}

// claimJob acquires key groups only if some lack their position, so a repeated import fences nobody.
func (im *Importer) claimJob(ctx context.Context, j *pendingJob) (*keel.Owner, [][]keygroup.Group, error) {
	ctx, cancel := step(ctx, im.Patience)
	defer cancel()
	missing, err := j.missing(ctx, im.Client)
	if err != nil || im.DryRun {
		return nil, missing, err
	}
	job, err := keel.DeclareJob(ctx, im.Client.Keyspace(j.Keyspace, j.KeyType), j.Name)
	if err != nil {
		return nil, nil, fmt.Errorf("%w %s: %w", ErrDeclaring, j, err)
	}
	var span keel.KeyGroups
	for _, groups := range missing {
		if len(groups) == 0 {
			continue
		}
		if span.Empty() {
			span.Lo = groups[0]
		}
		span.Hi = groups[len(groups)-1] + 1
	}
	if span.Empty() {
		return nil, missing, nil
	}
	worker, err := job.Acquire(ctx, span, importLabel)
	if im.wrote(err) == nil {
		missing, err = j.missing(ctx, im.Client) // a worker may have committed until it was fenced
	}
	// Acquire continues after a rollback, which may have taken the states back. A later one fences the worker.
	return worker, missing, j.began.Check(ctx, err, importRolledBack)
}

func (im *Importer) setPosition(ctx context.Context, worker *keel.Owner, groups []keygroup.Group, position []byte) error {
	ctx, cancel := step(ctx, im.Patience)
	defer cancel()
	b := worker.Batch().SetPosition(position)
	for _, g := range groups {
		b.Add(worker.AdvanceOp(g))
	}
	_, err := b.Commit(ctx)
	return im.wrote(err)
}
