package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// fenceLabel is the owner that job show names after job fence.
const fenceLabel = "keelctl job fence"

func (a *app) jobCommand() *cobra.Command {
	show, t := a.jobVerb("show KEYSPACE JOB", "Print the owners and positions of a job's key groups",
		"  keelctl job show shop billing\n  keelctl job show shop billing --key-groups 0:64 -o json", showJob)
	show.Flags().BoolVar(&t.hex, "hex", false, "print every position as hexadecimal")
	fence, _ := a.jobVerb("fence KEYSPACE JOB", "Stop a job's workers from writing, and keep its positions",
		"  keelctl job fence shop billing\n  keelctl job fence shop billing --key-groups 0:64", fenceJob)
	fence.Long = `fence acquires the key groups, so every later write of their workers is refused.
Positions and state stay as they are. A worker that starts afterwards acquires its
key groups as usual, so first stop whatever restarts the workers.`
	return group("job", "List jobs and their resume points, drop a Flink job, fence workers, or edit partitions",
		a.jobList(), a.jobResumePoints(), a.jobDrop(), show, fence, a.jobPartitions(), a.jobForget(), a.jobReset())
}

func (a *app) jobVerb(use, short, example string, do func(context.Context, *target, *keel.Job) error) (*cobra.Command, *target) {
	t := &target{app: a}
	c := &cobra.Command{Use: use, Short: short, Example: example, Args: cobra.ExactArgs(2), ValidArgsFunction: a.completeStates,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := a.bounded(cmd.Context())
			defer cancel()
			job, err := t.openJob(ctx, args[0], args[1])
			if err != nil {
				return err
			}
			return do(ctx, t, job)
		}}
	addKeyGroups(c, &t.groups)
	return c, t
}

func (t *target) openJob(ctx context.Context, keyspace, name string) (*keel.Job, error) {
	if err := t.open(ctx, keyspace, name, verb{keyless: true, kinds: []keel.Kind{keel.KindJob}}); err != nil {
		return nil, err
	}
	return keel.OpenJob(ctx, t.space, t.decl.Name)
}

// ownedRange is neighbouring key groups with one owner and position. Its times are their latest.
type ownedRange struct {
	keel.KeyGroups
	keel.GroupOwner
}

// foldOwners covers all of groups. Those that were never acquired have the token 0.
func foldOwners(groups keel.KeyGroups, owners []keel.GroupOwner) (out []ownedRange) {
	for g := groups.Lo; g < groups.Hi; g++ {
		var o keel.GroupOwner
		if len(owners) > 0 && owners[0].Group == uint32(g) {
			o, owners = owners[0], owners[1:]
		}
		if len(out) == 0 || !out[len(out)-1].same(o) {
			out = append(out, ownedRange{keel.KeyGroups{Lo: g}, o})
		}
		r := &out[len(out)-1]
		r.Hi, r.Acquired, r.Committed = g+1, later(r.Acquired, o.Acquired), later(r.Committed, o.Committed)
	}
	return out
}

func (r *ownedRange) same(o keel.GroupOwner) bool {
	return r.Token == o.Token && r.Label == o.Label && r.Fenced == o.Fenced && bytes.Equal(r.Position, o.Position)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// showTime is RFC 3339 in UTC, or nil for the zero time.
func showTime(t time.Time) any {
	if t.IsZero() {
		return nil
	}
	return t.UTC().Format(time.RFC3339Nano)
}

func (t *target) ownerRecord(r ownedRange) (_ record, err error) {
	var label, offsets, position any
	if r.Token != 0 {
		label = r.Label
	}
	if parsed, notOffsets := r.Offsets(); notOffsets == nil && len(r.Position) > 0 {
		var doc json.RawMessage
		doc, err = json.Marshal(parsed)
		offsets = doc
	}
	if len(r.Position) > 0 && (offsets == nil || t.hex) {
		position = t.show(keygroup.Bytes, r.Position)
	}
	return record{{Name: "lo", Value: r.Lo}, {Name: "hi", Value: r.Hi}, {Name: "owner", Value: label}, {Name: "token", Value: r.Token},
		{Name: "fenced", Value: r.Fenced}, {Name: "offsets", Value: offsets}, {Name: "position", Value: position},
		{Name: "committed", Value: showTime(r.Committed)}, {Name: "acquired", Value: showTime(r.Acquired), Wide: true}}, err
}

func showJob(ctx context.Context, t *target, job *keel.Job) error {
	if spans, err := job.Spans(ctx); err != nil {
		return err
	} else if len(spans) > 0 {
		return showSpans(t, spans)
	}
	owners, err := job.Owners(ctx, t.groups)
	if err == nil && t.groups.Empty() {
		t.groups, err = t.client.Share(ctx, 0, 1)
	}
	if err != nil {
		return err
	}
	out := t.app.list("Owner")
	for _, owned := range foldOwners(t.groups, owners) {
		r, err := t.ownerRecord(owned)
		if err == nil {
			err = out.Add(r)
		}
		if err != nil {
			return err
		}
	}
	return out.End()
}

// perhapsInPart is for the error of several requests, of which other shards may have answered some (KX5).
func perhapsInPart(err error) error {
	if e, ok := errors.AsType[*keel.Error](err); ok && exitOf(e) == exitUnavailable {
		e.Outcome = keel.OutcomeUnknown
	}
	return err
}

func fenceJob(ctx context.Context, t *target, job *keel.Job) error {
	if err := refuseFencingConsumer(ctx, job); err != nil {
		return err
	}
	o, err := job.Acquire(ctx, t.groups, fenceLabel)
	if err != nil {
		return perhapsInPart(err)
	}
	return t.app.printDone("Fenced", record{{Name: "keyspace", Value: t.decl.Keyspace}, {Name: "name", Value: t.decl.Name},
		{Name: "lo", Value: o.KeyGroups().Lo}, {Name: "hi", Value: o.KeyGroups().Hi}, {Name: "token", Value: o.Token()}})
}
