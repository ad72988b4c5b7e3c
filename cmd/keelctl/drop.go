package main

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/spf13/cobra"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
)

// A plan looks at a state only this far, and for as long as it has patience: it must
// not take as long as a scan, and must not keep a state from being dropped whose
// shards do not answer.
const planKeys = 1000

// dropPlan is what a drop would take away.
type dropPlan struct {
	decl    keel.Declaration
	shards  int
	keys    int  // counted, up to planKeys
	more    bool // there are more than those
	counted bool // false where a shard did not answer in time
}

func (a *app) stateDrop() *cobra.Command {
	var yes, dry bool
	c := &cobra.Command{
		Use: "drop KEYSPACE NAME --yes", Short: "Drop a state and all that it holds", Args: cobra.ExactArgs(2),
		Long: `drop says what it will take away, asks for the name of the state on a terminal, and
drops it. The state is gone at once, and its space is given back in the background.
To get the data back, restore an earlier checkpoint into a new cluster.`,
		Example:           "  keelctl state drop flights last --dry-run\n  keelctl state drop flights last --yes",
		ValidArgsFunction: a.completeStates,
		RunE: func(cmd *cobra.Command, args []string) error {
			plan, err := a.planDrop(cmd.Context(), args[0], args[1])
			if err != nil {
				return err
			}
			noQuorum := a.warnOfOutage(cmd.Context())
			harmed := a.warnOfJobs(cmd.Context(), &keelstatepb.ListJobsRequest{Keyspace: plan.decl.Keyspace},
				harmOfDrop(plan.decl))
			if dry {
				return a.printOne("DropPlan", append(plan.record(), noQuorum, harmed))
			}
			a.prose("%s", plan)
			name := args[0] + "/" + args[1]
			if err := a.confirm(yes, "dropping "+name+" and all that it holds", name); err != nil {
				return err
			}
			ctx, cancel := a.bounded(cmd.Context()) // its own: whoever was asked may have thought for long
			defer cancel()
			if err := a.client.Drop(ctx, args[0], args[1]); err != nil {
				return err
			}
			return a.printDone("Dropped", plan.record())
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "do not ask")
	c.Flags().BoolVar(&dry, "dry-run", false, "print what would be dropped, and drop nothing")
	c.MarkFlagsMutuallyExclusive("yes", "dry-run")
	return c
}

// planDrop finds the state and looks how much it holds. It changes nothing.
func (a *app) planDrop(ctx context.Context, keyspace, name string) (*dropPlan, error) {
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	t := &target{app: a}
	if err := t.open(ctx, keyspace, name, verb{keyless: true}); err != nil {
		return nil, err
	}
	topo, err := a.topology(ctx)
	if err != nil {
		return nil, err
	}
	p := &dropPlan{decl: t.decl, shards: len(topo.GetShards())}
	look, done := context.WithTimeout(ctx, a.asideFor())
	defer done()
	switch t.decl.Kind {
	case keel.KindBranched:
		p.countHolders(look, t.space)
		return p, nil
	case keel.KindJob:
		p.countPositions(look, t.space)
		return p, nil
	case keel.KindEventTimers, keel.KindProcessingTimers:
		if s, err := t.openTimers(look); err == nil {
			countUpTo(p, s.Scan(look, t.scanOptions(planKeys+1)))
		}
		return p, nil
	}
	s, err := t.openAny(look)
	if err != nil {
		return p, nil // not counted, which is no reason to keep the state
	}
	countUpTo(p, s.ListKeys(look, t.scanOptions(planKeys+1)))
	return p, nil
}

// countPositions counts the key groups in which a job has a position, in place of keys.
func (p *dropPlan) countPositions(ctx context.Context, space *keel.Keyspace) {
	job, err := keel.OpenJob(ctx, space, p.decl.Name)
	if err != nil {
		return
	}
	if spans, err := job.Spans(ctx); len(spans) > 0 { // they cover all key groups
		countUpTo(p, listed(make([]struct{}, spans[len(spans)-1].KeyGroups.Hi), err))
		return
	}
	owners, err := job.Owners(ctx, keel.KeyGroups{})
	countUpTo(p, listed(slices.DeleteFunc(owners, func(o keel.GroupOwner) bool { return len(o.Position) == 0 }), err))
}

// countHolders counts the marks and branches of a branched state in place of keys.
func (p *dropPlan) countHolders(ctx context.Context, space *keel.Keyspace) {
	s, err := keel.OpenBranched(ctx, space, p.decl.Name)
	if err != nil {
		return
	}
	countUpTo(p, s.Holders(ctx))
}

// countUpTo counts to planKeys. After an error the plan is not counted.
func countUpTo[T any](p *dropPlan, items iter.Seq2[T, error]) {
	for _, err := range items {
		if err != nil {
			return
		}
		if p.more = p.keys == planKeys; p.more {
			break
		}
		p.keys++
	}
	p.counted = true
}

func (p *dropPlan) record() record {
	keys, more := any(nil), any(nil)
	if p.counted {
		keys, more = p.keys, p.more
	}
	return record{{Name: "keyspace", Value: p.decl.Keyspace}, {Name: "name", Value: p.decl.Name}, {Name: "id", Value: p.decl.ID},
		{Name: "stateKind", Value: string(p.decl.Kind)}, {Name: "shards", Value: p.shards}, {Name: "keys", Value: keys}, {Name: "more", Value: more},
		{Name: "feed", Value: p.decl.Feed != nil, Wide: p.decl.Feed == nil}}
}

// String is the plan in one line.
func (p *dropPlan) String() string {
	one, many, loss := "key", "keys", ""
	switch p.decl.Kind {
	case keel.KindBranched:
		one, many, loss = "mark or branch", "marks and branches of partitions", "no job can restore from its marks afterwards, and "
	case keel.KindJob:
		one, many = "key group's position", "positions of key groups"
		loss = "its workers can write no more, a new job of this name applies its source again from the start, and "
	case keel.KindEventTimers, keel.KindProcessingTimers:
		one, many, loss = "timer", "timers", "none of them fires, and "
	}
	if p.decl.Feed != nil {
		loss = "its change feed is deleted with the changes that readers have not read, their cursors end, and "
	}
	holds := fmt.Sprintf("%d %s", p.keys, many)
	switch {
	case !p.counted:
		holds = "an unknown number of " + many + ", since not every shard answers,"
	case p.more:
		holds = fmt.Sprintf("more than %d %s", p.keys, many)
	case p.keys == 1:
		holds = "1 " + one
	}
	return fmt.Sprintf("plan: drop state %d, %s/%s (%s), which holds %s in %d shards; %sits space is given back in the background",
		p.decl.ID, p.decl.Keyspace, p.decl.Name, p.decl.Kind, holds, p.shards, loss)
}
