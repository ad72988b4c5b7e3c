package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

// The job verbs for a consumer, whose workers own partitions and not key groups.

// showSpans has the columns of an owner, with one partition in each row.
func showSpans(t *target, spans []keel.Span) error {
	out := t.app.list("Owner")
	for _, s := range spans {
		if !t.groups.Empty() && !t.groups.Overlaps(s.KeyGroups) {
			continue
		}
		r, _ := t.ownerRecord(ownedRange{s.KeyGroups, keel.GroupOwner{Committed: s.Committed}}) // it has no position
		offsets, _ := json.Marshal(map[string]uint64{s.Name: s.Offset})
		for i := range r {
			switch {
			case r[i].Name == "offsets":
				r[i].Value = json.RawMessage(offsets)
			case r[i].Name == "owner" && s.Label != "":
				r[i].Value = s.Label
			}
		}
		if err := out.Add(r); err != nil {
			return err
		}
	}
	return out.End()
}

func refuseFencingConsumer(ctx context.Context, job *keel.Job) error {
	if spans, err := job.Spans(ctx); err != nil || len(spans) == 0 {
		return err
	}
	return keel.NewError(keel.ErrConflict, keel.OutcomeNotApplied, "JOB",
		"a consumer takes its partitions back while Kafka assigns them to it; stop the workers that job show names")
}

// partitionEditor is a *keel.Owner or a spanEditor.
type partitionEditor interface {
	ForgetPartitions(ctx context.Context, partitions ...string) error
	ResetPartition(ctx context.Context, partition string, offset uint64) error
}

// workerSilence is after how long without a write a worker that has not let go counts as dead.
const workerSilence = time.Minute

// editorOf refuses a consumer that runs, because its workers would go on from each change at once.
func editorOf(ctx context.Context, job *keel.Job, label string) (partitionEditor, error) {
	spans, err := job.Spans(ctx)
	if err == nil && len(spans) == 0 {
		return job.Acquire(ctx, keel.KeyGroups{}, label)
	}
	for _, s := range spans {
		if s.Label != "" && time.Since(s.Committed) < workerSilence {
			return nil, keel.NewError(keel.ErrConflict, keel.OutcomeNotApplied, "JOB", fmt.Sprintf("the worker %q "+
				"reads %q; stop the job's workers, and wait a minute if one was killed", s.Label, s.Name))
		}
	}
	return spanEditor{job, spans}, err
}

type spanEditor struct {
	*keel.Job
	before []keel.Span
}

func (e spanEditor) ForgetPartitions(ctx context.Context, partitions ...string) (err error) {
	for i := 0; i < len(partitions) && err == nil; i++ {
		err = e.ReplaceSpans(ctx, partitions[i])
	}
	return err
}

// ResetPartition keeps the watermark if it only skips records, so that timers which are due still fire.
func (e spanEditor) ResetPartition(ctx context.Context, partition string, offset uint64) error {
	var watermark time.Time
	spans := slices.DeleteFunc(slices.Clone(e.before), func(s keel.Span) bool { return s.Name != partition })
	if len(spans) > 0 && !slices.ContainsFunc(spans, func(s keel.Span) bool { return s.Offset >= offset }) {
		byWatermark := func(a, b keel.Span) int { return a.Watermark.Compare(b.Watermark) }
		watermark = slices.MinFunc(spans, byWatermark).Watermark
	}
	return e.ReplaceSpans(ctx, partition, keel.Span{Partition: keel.Partition{Offset: offset, Watermark: watermark}})
}
