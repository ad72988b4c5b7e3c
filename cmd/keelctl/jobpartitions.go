package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
)

const partitionColumns = "partition offset watermark idle lo hi"

func (a *app) jobPartitions() *cobra.Command {
	c, _ := a.jobVerb("partitions KEYSPACE JOB", "Print the offset and watermark of each partition of a job's source",
		"  keelctl job partitions shop billing\n  keelctl job partitions shop billing --key-groups 0:64",
		func(ctx context.Context, t *target, job *keel.Job) error {
			partitions, err := job.Partitions(ctx, t.groups)
			if err != nil {
				return err
			}
			return a.printPartitions(partitions)
		})
	return c
}

func (a *app) printPartitions(partitions []keel.Partition) error {
	out := a.list("Partition", "partition", "offset", "watermark", "idle", "lo", "hi")
	for _, p := range partitions {
		if err := out.Add(record{{Name: "partition", Value: p.Name}, {Name: "offset", Value: p.Offset},
			{Name: "watermark", Value: showTime(p.Watermark)}, {Name: "idle", Value: p.Idle},
			{Name: "lo", Value: p.KeyGroups.Lo}, {Name: "hi", Value: p.KeyGroups.Hi}}); err != nil {
			return err
		}
	}
	return out.End()
}

func (a *app) jobForget() *cobra.Command {
	return a.partitionEdit(&cobra.Command{
		Use: "forget KEYSPACE JOB PARTITION... --yes", Args: cobra.MinimumNArgs(3),
		Short: "Remove partitions that the source no longer has from a job's positions",
		Long: `forget removes the offsets and watermarks of partitions. If a worker reads one of
them again, its records are applied again.`,
		Example: "  keelctl job forget shop billing 2026-01-30.csv 2026-01-31.csv --yes",
	}, "forgetting", func(ctx context.Context, o partitionEditor, names []string) error {
		return o.ForgetPartitions(ctx, names...)
	})
}

func (a *app) jobReset() *cobra.Command {
	var offset uint64
	c := a.partitionEdit(&cobra.Command{
		Use: "reset KEYSPACE JOB PARTITION --offset N --yes", Args: cobra.ExactArgs(3),
		Short: "Set the offset at which a job continues in a partition",
		Long: `reset sets a partition's offset and removes its watermark. Records from the offset
on are applied even if they have been before, and earlier ones never are. A Kafka
consumer keeps the watermark if the offset moves forward.`,
		Example: "  keelctl job reset shop billing orders-3 --offset 0 --yes",
	}, "resetting", func(ctx context.Context, o partitionEditor, names []string) error {
		return o.ResetPartition(ctx, names[0], offset)
	})
	c.Flags().Uint64Var(&offset, "offset", 0, "the offset of the next record to apply")
	c.PreRunE = func(*cobra.Command, []string) error {
		if !c.Flags().Changed("offset") {
			return usage(errors.New("--offset: give the offset of the next record to apply, such as 0"))
		}
		return nil
	}
	return c
}

// partitionEdit completes a command that changes the partitions which follow the job in its arguments.
func (a *app) partitionEdit(c *cobra.Command, doing string,
	edit func(context.Context, partitionEditor, []string) error) *cobra.Command {
	var yes, dry bool
	c.Long += `

It fences the job's workers, which would otherwise store their own offsets again, so
start them anew afterwards. It refuses a Kafka consumer that runs. It prints the
partitions as they were before.`
	c.ValidArgsFunction = a.completeStates
	c.RunE = func(cmd *cobra.Command, args []string) error {
		job, before, err := a.findPartitions(cmd.Context(), args[0], args[1], args[2:])
		if err != nil {
			return err
		}
		if dry {
			return a.printPartitions(before)
		}
		name := args[0] + "/" + args[1]
		what := fmt.Sprintf("%s %s of %s and fencing its workers", doing, counted(len(before), "partition"), name)
		if err := a.confirm(yes, what, name); err != nil {
			return err
		}
		ctx, cancel := a.bounded(cmd.Context())
		defer cancel()
		o, err := editorOf(ctx, job, cmd.CommandPath())
		if err == nil {
			err = edit(ctx, o, args[2:])
		}
		if err != nil {
			return perhapsInPart(err)
		}
		if _, consumer := o.(spanEditor); consumer {
			a.prose("done. Before, the job had:")
		} else {
			a.prose("done; the workers are fenced, so start them again. Before, the job had:")
		}
		return a.printPartitions(before)
	}
	c.Flags().BoolVar(&yes, "yes", false, "do not ask")
	c.Flags().BoolVar(&dry, "dry-run", false, "print the partitions, and change nothing")
	c.MarkFlagsMutuallyExclusive("yes", "dry-run")
	return c
}

// findPartitions refuses a name that the job does not have, so that a typing error fences no worker.
func (a *app) findPartitions(ctx context.Context, keyspace, name string,
	names []string) (*keel.Job, []keel.Partition, error) {
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	job, err := (&target{app: a}).openJob(ctx, keyspace, name)
	if err != nil {
		return nil, nil, err
	}
	all, err := job.Partitions(ctx, keel.KeyGroups{})
	if err != nil {
		return nil, nil, err
	}
	for _, wanted := range names {
		if !slices.ContainsFunc(all, func(p keel.Partition) bool { return p.Name == wanted }) {
			return nil, nil, keel.NewError(keel.ErrNotFound, keel.OutcomeNotApplied, "partition",
				fmt.Sprintf("the job has no partition %.100q; list them with: keelctl job partitions", wanted))
		}
	}
	return job, slices.DeleteFunc(all, func(p keel.Partition) bool { return !slices.Contains(names, p.Name) }), nil
}
