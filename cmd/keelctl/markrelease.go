package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/cmd/internal/cliout"
)

// releaseBatch bounds the partitions of one write, during which a shard's other writes wait.
const releaseBatch = 256

func (a *app) markRelease() *cobra.Command {
	q := markQuery{locate: true}
	var yes, dry bool
	c := &cobra.Command{
		Use: "release KEYSPACE NAME ID... --yes, or release [KEYSPACE [NAME]] FILTERS --yes", Short: "Release marks in all their partitions; no job can restore from them afterwards",
		Long: `release says which marks it will release, asks on a terminal, and releases them in all their
partitions. Name the marks by id, or choose them with the filters of keelctl mark list.

A job cannot restore from a released mark: the checkpoint or savepoint that refers to it is
lost. Branches that were opened from it keep their contents. The space is given back in the
background. If the command stops halfway, keelctl mark list shows the partitions that are left.

The resume points of a running Flink job stay. keelctl job drop removes all of a stopped one.`,
		Example: `  keelctl mark release jobs orders checkpoint-1 checkpoint-2 --yes
  keelctl mark release --label 'job billing' --older-than 7d --dry-run`,
		ValidArgsFunction: a.completeMarks,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := q.parse(cmd, args); err != nil {
				return usage(err)
			}
			if (len(q.ids) > 0) == q.filters() {
				return usage(errors.New("give either KEYSPACE, NAME and the ids of marks, or --older-than or --label"))
			}
			marks, err := a.findMarks(cmd.Context(), &q)
			if err != nil {
				return err
			}
			if err := q.allFound(marks); err != nil {
				return err
			}
			if marks, err = a.withWholePoints(cmd.Context(), &q, marks); err != nil {
				return err
			}
			if dry {
				return a.printMarks("ReleasePlan", marks, q.now)
			}
			if len(marks) == 0 {
				a.prose("note: no mark matches")
				return a.printMarks("Released", nil, q.now)
			}
			for _, m := range marks {
				d := m.state.Declaration()
				a.prose("plan: release %s of %s/%s in %s, %s old: %s", m.ID, d.Keyspace, d.Name, counted(m.count, "partition"), ageText(q.now.Sub(m.Created)), m.Label)
			}
			a.prose("warning: a job cannot restore from a released mark")
			if err := a.confirm(yes, "releasing "+counted(len(marks), "mark")+" for good", "release"); err != nil {
				return err
			}
			if err := a.release(cmd.Context(), marks); err != nil {
				return err
			}
			if err := a.printMarks("Released", marks, q.now); err != nil {
				return &unprinted{err}
			}
			return nil
		},
	}
	q.addFilters(c)
	c.Flags().BoolVar(&yes, "yes", false, "do not ask")
	c.Flags().BoolVar(&dry, "dry-run", false, "print what would be released, and release nothing")
	c.MarkFlagsMutuallyExclusive("yes", "dry-run")
	return c
}

func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// allFound refuses ids that are none of the marks.
func (q *markQuery) allFound(marks []*mark) error {
	found := map[string]bool{}
	for _, m := range marks {
		found[m.ID] = true
	}
	unknown := slices.DeleteFunc(slices.Clone(q.ids), func(id string) bool { return found[id] })
	if len(unknown) == 0 {
		return nil
	}
	return keel.NewError(keel.ErrNotFound, keel.OutcomeNotApplied, q.keyspace+"/"+q.name,
		fmt.Sprintf("it has no mark %s, so nothing was released; see keelctl mark list", strings.Join(unknown, ", ")))
}

// partlyReleased is a release that stopped after some of it was applied.
type partlyReleased struct{ err error }

func (e *partlyReleased) Error() string {
	return e.err.Error() + "; some partitions have released their marks, and keelctl mark list shows what is left"
}
func (e *partlyReleased) Unwrap() error { return e.err }

// release ends one mark before it begins the next, so that a failure leaves at most one in part.
// Each batch has the whole timeout.
func (a *app) release(ctx context.Context, marks []*mark) error {
	applied := false
	for _, m := range marks {
		for partitions := range slices.Chunk(m.partitions, releaseBatch) {
			b := a.client.Batch()
			for _, p := range partitions {
				state := m.state
				if namespace, set := p.Namespace.Bytes(); set {
					state = state.In(string(namespace))
				}
				b.Add(state.ReleaseOp(p.Key, m.ID))
			}
			step, cancel := a.bounded(ctx)
			result, err := b.Commit(step)
			cancel()
			applied = applied || slices.ContainsFunc(result.Parts, func(p keel.PartResult) bool { return p.Err == nil })
			if err == nil {
				continue
			}
			if err = fmt.Errorf("releasing %s: %w", m.ID, err); applied {
				return &partlyReleased{err}
			}
			return err
		}
	}
	return nil
}

// completeMarks completes a keyspace, a branched state, and then its marks.
func (a *app) completeMarks(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) < 2 {
		return a.completeBranched(cmd, args, typed)
	}
	return a.fromCluster(cmd, typed, func(ctx context.Context) (out []string, err error) {
		marks, err := a.findMarks(ctx, &markQuery{keyspace: args[0], name: args[1]})
		for _, m := range marks {
			if !slices.Contains(args[2:], m.ID) {
				out = append(out, described(m.ID, "%s", cliout.Escape(m.Label)))
			}
		}
		return out, err
	})
}
