package main

import (
	"context"
	"encoding/json"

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

func editorOf(ctx context.Context, job *keel.Job, label string) (partitionEditor, error) {
	if spans, err := job.Spans(ctx); err != nil || len(spans) > 0 {
		return spanEditor{job}, err
	}
	return job.Acquire(ctx, keel.KeyGroups{}, label)
}

type spanEditor struct{ *keel.Job }

func (e spanEditor) ForgetPartitions(ctx context.Context, partitions ...string) (err error) {
	for i := 0; i < len(partitions) && err == nil; i++ {
		err = e.ReplaceSpans(ctx, partitions[i])
	}
	return err
}

func (e spanEditor) ResetPartition(ctx context.Context, partition string, offset uint64) error {
	return e.ReplaceSpans(ctx, partition, keel.Span{Partition: keel.Partition{Offset: offset}})
}
