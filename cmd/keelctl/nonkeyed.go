package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
)

// nonKeyed is a broadcast map or an operator list, as one command line names it.
type nonKeyed struct {
	target
	cmd    *cobra.Command
	isList bool
	// stored is the state's declaration; zero if it has none yet.
	stored             keel.NonKeyedState
	keyType, valueType string
	minRevision        string
	linearizable       bool
	reads              []keel.ReadOption
	subtask            int
}

// nonKeyedVerb is one command on NAME.
type nonKeyedVerb struct {
	use, short, example string
	args                cobra.PositionalArgs // default: NAME alone
	// key, value and types add --key, --value-file and the flags of a declaration.
	key, value, types bool
	// local says that it reads the memory of one node.
	local bool
	flags func(*cobra.Command, *nonKeyed)
	run   func(context.Context, *nonKeyed, []string) error
}

func (a *app) nonKeyedCommand(isList bool, v nonKeyedVerb) *cobra.Command {
	t := &nonKeyed{target: target{app: a}, isList: isList}
	c := &cobra.Command{Use: v.use, Short: v.short, Example: v.example, Args: v.args, ValidArgsFunction: t.complete,
		RunE: func(cmd *cobra.Command, args []string) error {
			t.cmd, t.given = cmd, cmd.Flags().Changed
			if err := t.readFlags(v); err != nil {
				return err
			}
			ctx, cancel := a.bounded(cmd.Context())
			defer cancel()
			if err := t.find(ctx, args[0], v); err != nil {
				return err
			}
			return v.run(ctx, t, args[1:])
		}}
	if c.Args == nil {
		c.Args = cobra.ExactArgs(1)
	}
	f := c.Flags()
	f.BoolVar(&t.hex, "hex", false, "keys and values, in and out, are the hexadecimal of their encodings")
	if v.key {
		f.StringVar(&t.keyText, "key", "", "the key, as text of the key type")
	}
	if v.value {
		f.StringVar(&t.valueFile, "value-file", "", "read one VALUE from this file, - for stdin")
	}
	if v.types {
		f.StringVar(&t.valueType, "value-type", "", "type of the values (default: as declared, or string)")
	}
	if v.types && !isList {
		f.StringVar(&t.keyType, "key-type", "", "type of the keys (default: as declared, or string)")
	}
	if v.local {
		f.StringVar(&t.minRevision, "min-revision", "", "wait for this revision or token of a write")
		f.BoolVar(&t.linearizable, "linearizable", false, "show every acknowledged write; needs a quorum")
	}
	if v.flags != nil {
		v.flags(c, t)
	}
	return c
}

func (t *nonKeyed) readFlags(v nonKeyedVerb) error {
	if v.key && !t.given("key") {
		return usage(errors.New("--key: give the key"))
	}
	if t.linearizable || !v.local {
		t.reads = append(t.reads, keel.Linearizable())
	}
	if t.given("min-revision") {
		r, err := keel.ParseRevision(t.minRevision)
		if err != nil {
			return err
		}
		t.reads = append(t.reads, keel.AtLeast(r))
	}
	if t.given("value-file") { // before the timeout starts: a pipe may be slow
		return t.readValueFile(t.cmd.Context())
	}
	return nil
}

func (t *nonKeyed) states(ctx context.Context, name string) (out []keel.NonKeyedState, err error) {
	if t.client, err = t.app.connect(ctx); err != nil {
		return nil, err
	}
	all, err := t.client.NonKeyedStates(ctx, name, t.reads...)
	for _, s := range all {
		if (s.Distribution != "") == t.isList {
			out = append(out, s)
		}
	}
	return out, err
}

// find settles the types: the flags, else the declaration, else strings.
func (t *nonKeyed) find(ctx context.Context, name string, v nonKeyedVerb) error {
	if name == "" {
		return usage(errors.New("NAME: must not be empty"))
	}
	found, err := t.states(ctx, name)
	if err != nil {
		return err
	}
	if len(found) > 0 {
		t.stored = found[0]
	}
	choose := func(flag, text string, stored keel.Type) keel.Type {
		if text == "" {
			return cmp.Or(stored, keel.String.Type())
		}
		typ, bad := keel.ParseType(text)
		if bad != nil {
			err = usage(fmt.Errorf("%s: %w", flag, bad))
		}
		return typ
	}
	t.decl = keel.Declaration{Name: name, UserKeyType: choose("--key-type", t.keyType, t.stored.KeyType), ValueType: choose("--value-type", t.valueType, t.stored.ValueType)}
	if err == nil && v.key {
		t.key, err = t.parse("--key", t.decl.UserKeyType, t.keyText)
	}
	return err
}

func (t *nonKeyed) complete(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return t.app.fromCluster(cmd, typed, func(ctx context.Context) (names []string, err error) {
		states, err := t.states(ctx, "")
		for _, s := range states {
			names = append(names, s.Name)
		}
		return names, err
	})
}

const revisionColumns = "revision token"

// withRevision adds the revision of an answer: its number, and a token that also names
// the cluster.
func withRevision(r record, at keel.Revision) record {
	return append(r, field{Name: "revision", Value: at.Number}, field{Name: "token", Value: at.String(), Wide: len(r) > 0})
}

func (t *nonKeyed) written(at keel.Revision, err error) error {
	if err != nil {
		return err
	}
	return t.app.printDone("Written", withRevision(nil, at))
}

// dropVerb asks before it drops a state that exists.
func dropVerb(example string, drop func(context.Context, *nonKeyed) (keel.Revision, error)) nonKeyedVerb {
	var yes bool
	return nonKeyedVerb{use: "drop NAME --yes", short: "Remove the state with its declaration", example: example,
		flags: func(c *cobra.Command, _ *nonKeyed) { c.Flags().BoolVar(&yes, "yes", false, "do not ask") },
		run: func(_ context.Context, t *nonKeyed, _ []string) error {
			name := t.decl.Name
			if t.stored.Name == "" {
				return keel.NewError(keel.ErrUndeclared, keel.OutcomeNotApplied, "name", fmt.Sprintf("there is no %q; see %s list", name, t.cmd.Parent().CommandPath()))
			}
			if err := t.app.confirm(yes, fmt.Sprintf("dropping %s and its %d entries", name, t.stored.Entries), name); err != nil {
				return err
			}
			ctx, cancel := t.app.bounded(t.cmd.Context()) // the answer may have taken long
			defer cancel()
			return t.written(drop(ctx, t))
		}}
}

// listNonKeyed lists the broadcast maps or the operator lists.
func (a *app) listNonKeyed(isList bool, kind, short, example string, show func(keel.NonKeyedState) record) *cobra.Command {
	return &cobra.Command{Use: "list", Short: short, Example: example, Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error {
		ctx, cancel := a.bounded(cmd.Context())
		defer cancel()
		states, err := (&nonKeyed{target: target{app: a}, isList: isList}).states(ctx, "")
		if err != nil {
			return err
		}
		out := a.list(kind, show(keel.NonKeyedState{}).Names()...)
		for _, s := range states {
			if err := out.Add(show(s)); err != nil {
				return err
			}
		}
		return out.End()
	}}
}
