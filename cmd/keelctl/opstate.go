package main

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
)

const operatorListColumns = "name distribution parallelism valueType"

func operatorListRecord(s keel.NonKeyedState) record {
	return record{{Name: "name", Value: s.Name}, {Name: "distribution", Value: string(s.Distribution)},
		{Name: "parallelism", Value: s.Parallelism}, {Name: "valueType", Value: s.ValueType.String()}}
}

func (t *nonKeyed) operatorList(ctx context.Context) (*keel.OperatorList[any], error) {
	return keel.OpenOperatorList(ctx, t.client, t.decl.Name, keel.Dynamic(t.decl.ValueType))
}

func subtaskFlag(c *cobra.Command, t *nonKeyed) {
	c.Flags().IntVar(&t.subtask, "subtask", 0, "the subtask, from 0")
}

func (a *app) opstateCommand() *cobra.Command {
	var commands []*cobra.Command
	for _, v := range []nonKeyedVerb{
		declareListVerb(),
		{use: "get NAME [--subtask I]", short: "Print the list of one subtask, or the elements of all", flags: subtaskFlag, run: printElements,
			example: "  keelctl opstate get offsets --subtask 0"},
		writeListVerb("add", "Append to the list of a subtask", true, (*keel.OperatorList[any]).Add),
		writeListVerb("update", "Replace the list of a subtask", true, (*keel.OperatorList[any]).Update),
		writeListVerb("clear", "Empty the list of a subtask", false, (*keel.OperatorList[any]).Update),
		dropVerb("  keelctl opstate drop offsets --yes", func(ctx context.Context, t *nonKeyed) (keel.Revision, error) {
			l, err := t.operatorList(ctx)
			if err != nil {
				return keel.Revision{}, err
			}
			return l.Drop(ctx)
		}),
	} {
		commands = append(commands, a.nonKeyedCommand(true, v))
	}
	list := a.listNonKeyed(true, "OperatorState", "List the operator lists", "  keelctl opstate list", func(s keel.NonKeyedState) record {
		return append(operatorListRecord(s), field{Name: "elements", Value: s.Entries}, field{Name: "bytes", Value: s.Bytes})
	})
	return group("opstate", "Read, write and redistribute operator lists", append(commands, list)...)
}

func declareListVerb() nonKeyedVerb {
	var parallelism int
	var distribution string
	return nonKeyedVerb{use: "declare NAME --parallelism P", short: "Declare an operator list, or redistribute it for another parallelism", types: true,
		example: "  keelctl opstate declare offsets --parallelism 3\n  keelctl opstate declare splits --parallelism 2 --distribution union",
		flags: func(c *cobra.Command, _ *nonKeyed) {
			c.Flags().IntVar(&parallelism, "parallelism", 0, "number of subtasks (required)")
			c.Flags().StringVar(&distribution, "distribution", "", "split or union (default: as declared, or split)")
		},
		run: func(ctx context.Context, t *nonKeyed, _ []string) error {
			s := keel.NonKeyedState{Name: t.decl.Name, Parallelism: parallelism, ValueType: t.decl.ValueType,
				Distribution: cmp.Or(keel.Distribution(distribution), t.stored.Distribution, keel.Split)}
			if _, err := keel.DeclareOperatorList(ctx, t.client, s.Name, s.Distribution, s.Parallelism, keel.Dynamic(s.ValueType)); err != nil {
				return err
			}
			return t.app.printDone("OperatorState", operatorListRecord(s))
		}}
}

func printElements(ctx context.Context, t *nonKeyed, _ []string) error {
	l, err := t.operatorList(ctx)
	if err != nil {
		return err
	}
	var elements []any
	if t.given("subtask") {
		elements, err = l.Get(ctx, t.subtask)
	} else {
		elements, err = l.All(ctx)
	}
	if err != nil {
		return err
	}
	out := t.valueList("Element", "value")
	for _, e := range elements {
		if err := out.add(e, record{{Name: "value", Value: t.show(t.decl.ValueType, e)}}); err != nil {
			return err
		}
	}
	return out.end()
}

func writeListVerb(name, short string, values bool, write func(*keel.OperatorList[any], context.Context, int, ...any) (keel.Revision, error)) nonKeyedVerb {
	v := nonKeyedVerb{use: name + " NAME --subtask I", short: short, example: "  keelctl opstate " + name + " offsets --subtask 0", value: values, flags: subtaskFlag}
	if values {
		v.use, v.example, v.args = v.use+" [VALUE]...", v.example+" p0=17 p1=4", cobra.MinimumNArgs(1)
	}
	v.run = func(ctx context.Context, t *nonKeyed, args []string) error {
		if !t.given("subtask") {
			return usage(errors.New("--subtask: give the subtask"))
		}
		if t.given("value-file") && len(args) > 0 {
			return usage(errors.New("give either VALUE or --value-file"))
		}
		elements, err := t.values(args)
		if err != nil {
			return err
		}
		l, err := t.operatorList(ctx)
		if err != nil {
			return err
		}
		return t.written(write(l, ctx, t.subtask, elements...))
	}
	return v
}
