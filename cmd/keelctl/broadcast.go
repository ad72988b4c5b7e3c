package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
)

func (t *nonKeyed) broadcast() *keel.Broadcast[any, any] {
	return keel.NewBroadcast(t.client, t.decl.Name, keel.Dynamic(t.decl.UserKeyType), keel.Dynamic(t.decl.ValueType))
}

func (a *app) broadcastCommand() *cobra.Command {
	var commands []*cobra.Command
	for _, v := range append(broadcastWrites(), broadcastReads()...) {
		commands = append(commands, a.nonKeyedCommand(false, v))
	}
	list := a.listNonKeyed(false, "BroadcastState", "List the broadcast maps", "  keelctl broadcast list", func(s keel.NonKeyedState) record {
		return record{{Name: "name", Value: s.Name}, {Name: "keyType", Value: s.KeyType.String()}, {Name: "valueType", Value: s.ValueType.String()},
			{Name: "entries", Value: s.Entries}, {Name: "bytes", Value: s.Bytes}}
	})
	return group("broadcast", "Read, write and watch maps that every node holds in memory", append(commands, list)...)
}

func broadcastWrites() []nonKeyedVerb {
	var null, replace bool
	return []nonKeyedVerb{
		{use: "put NAME --key K VALUE", short: "Put an entry; the first put declares the map", key: true, value: true, types: true, args: cobra.RangeArgs(1, 2),
			example: "  keelctl broadcast put rules --key limit 500\n  keelctl broadcast put rates --key EUR 1.08 --value-type float64",
			flags: func(c *cobra.Command, _ *nonKeyed) {
				c.Flags().BoolVar(&null, "null", false, "put a present null value; give no VALUE")
				c.MarkFlagsMutuallyExclusive("null", "value-file")
			},
			run: func(ctx context.Context, t *nonKeyed, args []string) (err error) {
				if (len(args) == 1) == (null || t.given("value-file")) {
					return usage(errors.New("give either VALUE or --null or --value-file"))
				}
				e := keel.Entry[any, any]{Key: t.key, Null: null}
				if !null {
					if e.Value, err = t.value(args); err != nil {
						return err
					}
				}
				return t.written(t.broadcast().PutAll(ctx, e))
			}},
		{use: "put-all NAME [KEY VALUE]...", short: "Put entries under one revision, all or none", types: true, args: cobra.MinimumNArgs(1),
			example: "  keelctl broadcast put-all rules limit 500 country DE",
			flags: func(c *cobra.Command, _ *nonKeyed) {
				c.Flags().BoolVar(&replace, "replace", false, "also remove all other entries")
			},
			run: func(ctx context.Context, t *nonKeyed, args []string) error {
				if len(args)%2 != 0 {
					return usage(errors.New("give a VALUE after each KEY"))
				}
				entries, err := t.entries(args)
				if err != nil {
					return err
				}
				if replace {
					return t.written(t.broadcast().Replace(ctx, entries...))
				}
				return t.written(t.broadcast().PutAll(ctx, entries...))
			}},
		{use: "remove NAME --key K", short: "Remove an entry", key: true, example: "  keelctl broadcast remove rules --key limit",
			run: func(ctx context.Context, t *nonKeyed, _ []string) error {
				return t.written(t.broadcast().Remove(ctx, t.key))
			}},
		{use: "clear NAME", short: "Remove all entries", example: "  keelctl broadcast clear rules",
			run: func(ctx context.Context, t *nonKeyed, _ []string) error { return t.written(t.broadcast().Clear(ctx)) }},
		dropVerb("  keelctl broadcast drop rules --yes", func(ctx context.Context, t *nonKeyed) (keel.Revision, error) { return t.broadcast().Drop(ctx) }),
	}
}

func broadcastReads() []nonKeyedVerb {
	return []nonKeyedVerb{
		{use: "get NAME --key K", short: "Print an entry's value; exit 3 if it is absent", key: true, local: true,
			example: "  keelctl broadcast get rules --key limit\n  keelctl broadcast get rules --key limit --min-revision 42",
			run: func(ctx context.Context, t *nonKeyed, _ []string) error {
				it, err := t.broadcast().Get(ctx, t.key)
				switch {
				case err != nil:
					return err
				case !it.Found:
					return t.absent("key")
				case t.app.output == rawFormat:
					return t.printRaw(t.decl.ValueType, it.Value, "")
				}
				return t.app.printOne("Value", withRevision(record{{Name: "value", Value: t.show(t.decl.ValueType, it.Value)},
					{Name: "null", Value: it.Null, Wide: !it.Null}}, it.Revision))
			}},
		{use: "contains NAME --key K", short: "Say whether an entry is present, even if it is null", key: true, local: true,
			example: "  keelctl broadcast contains rules --key limit",
			run: func(ctx context.Context, t *nonKeyed, _ []string) error {
				it, err := t.broadcast().Get(ctx, t.key)
				if err != nil {
					return err
				}
				return t.app.printOne("Contains", withRevision(record{{Name: "contains", Value: it.Found}}, it.Revision))
			}},
		{use: "entries NAME", short: "Print the whole map at one revision", local: true, example: "  keelctl broadcast entries rules",
			run: func(ctx context.Context, t *nonKeyed, _ []string) error {
				entries, at, err := t.broadcast().Entries(ctx)
				if err != nil {
					return err
				}
				out := t.app.list("BroadcastEntry", "key", "value", "revision")
				for _, e := range entries {
					if err := out.Add(withRevision(t.entryRecord(e), at)); err != nil {
						return err
					}
				}
				return out.End()
			}},
		watchVerb(),
	}
}

func (t *nonKeyed) entryRecord(e keel.Entry[any, any]) record {
	return record{{Name: "key", Value: t.show(t.decl.UserKeyType, e.Key)}, {Name: "value", Value: t.show(t.decl.ValueType, e.Value)},
		{Name: "null", Value: e.Null, Wide: true}}
}

func watchVerb() nonKeyedVerb {
	var from string
	var count uint
	return nonKeyedVerb{use: "watch NAME", short: "Print the map, then every change, until interrupted", local: true, types: true,
		example: "  keelctl broadcast watch rules\n  keelctl broadcast watch rules --from 42 -o jsonl",
		flags: func(c *cobra.Command, _ *nonKeyed) {
			c.Flags().StringVar(&from, "from", "0", "print the changes after this revision or token; 0 starts with a full copy")
			c.Flags().UintVar(&count, "count", 0, "exit after this many writes or full copies")
		},
		run: func(ctx context.Context, t *nonKeyed, _ []string) error {
			after, err := keel.ParseRevision(from)
			if err != nil {
				return err
			}
			if !t.app.given(t.cmd, "timeout") {
				ctx = t.cmd.Context()
			}
			out, seen := t.app.printer().Stream("BroadcastEvent"), uint(0)
			for u, err := range t.broadcast().Watch(ctx, after) {
				if err == nil {
					err = out.Print(t.events(u))
				}
				if seen++; err != nil || seen == count {
					return err
				}
			}
			return nil
		}}
}

// events are the lines of an update. A full copy is a reset and a put per entry.
func (t *nonKeyed) events(u keel.BroadcastUpdate[any, any]) (out []record) {
	add := func(event string, e keel.Entry[any, any]) {
		out = append(out, withRevision(append(record{{Name: "event", Value: event}}, t.entryRecord(e)...), u.Revision))
	}
	if errors.Is(u.Cause, keel.ErrCompacted) {
		t.app.prose("note: the history is compacted; a full copy follows")
	} else if u.Cause != nil {
		t.app.prose("note: the cluster was rolled back; a full copy follows")
	}
	if u.Full {
		add("reset", keel.Entry[any, any]{})
	}
	for _, key := range u.Removed {
		add("remove", keel.Entry[any, any]{Key: key})
	}
	for _, e := range u.Entries {
		add("put", e)
	}
	return out
}
