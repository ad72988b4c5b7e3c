package main

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/buildinfo"
)

func (a *app) stateCommand() *cobra.Command {
	c := &cobra.Command{Use: "state", Short: "Declare, list, tune and drop states", Example: "  keelctl state list"}
	c.AddCommand(a.stateDeclare(), a.stateList(), a.stateExplain(), a.stateSet(), a.stateDrop(), a.stateWatermark())
	return c
}

func declarationRecord(d keel.Declaration) record {
	typ := func(t keel.Type) any {
		if !t.IsValid() {
			return nil
		}
		return t.String()
	}
	text := func(s string) any {
		if s == "" {
			return nil
		}
		return s
	}
	r := append(record{{Name: "id", Value: d.ID}, {Name: "keyspace", Value: d.Keyspace}, {Name: "name", Value: d.Name},
		{Name: "stateKind", Value: string(d.Kind)}, {Name: "keyType", Value: typ(d.KeyType)}, {Name: "userKeyType", Value: typ(d.UserKeyType)},
		{Name: "valueType", Value: typ(d.ValueType)}, {Name: "function", Value: text(d.Function)},
		{Name: "codecVersion", Value: d.CodecVersion, Wide: true}}, ttlFields(d.TTL)...)
	return append(append(r, field{Name: "schema", Value: text(d.Schema), Wide: true}), feedFields(d.Feed)...)
}

func (a *app) stateDeclare() *cobra.Command {
	var kind, keyType, userKeyType, valueType, function, schemaFile string
	var expiry ttlFlags
	var feed feedFlags
	c := &cobra.Command{
		Use: "declare KEYSPACE NAME --kind KIND", Short: "Declare a state or change its TTL, schema or feed; declaring an equal one again does nothing", Args: cobra.ExactArgs(2),
		Example: `  keelctl state declare flights last --kind value --key-type string --value-type json
  keelctl state declare flights routes --kind map --user-key-type string --value-type int64
  keelctl state declare flights max-delay --kind reducing --function max --value-type int64
  keelctl state declare flights mean-delay --kind aggregating --function mean --value-type int64
  keelctl state declare flights recent --kind list --ttl 10m
  keelctl state declare shop balance --kind value --value-type int64 --feed --feed-age 7d
  keelctl state declare shop billing --kind job
  keelctl state declare jobs orders --kind branched --key-type int32`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ttl, err := expiry.parse(cmd.Flags())
			if err != nil {
				return usage(err)
			}
			if kind == "" {
				return keel.NewError(keel.ErrInvalid, keel.OutcomeNotApplied, "kind", "give --kind; to change a state, repeat its kind and types from keelctl state list")
			}
			d := keel.Declaration{Keyspace: args[0], Name: args[1], Kind: keel.Kind(kind), Function: function, TTL: ttl, RemoveTTL: expiry.remove, RemoveFeed: feed.remove}
			if d.Feed, err = feed.parse(cmd.Flags()); err != nil {
				return usage(err)
			}
			if cmd.Flags().Changed("schema") {
				if d.Schema, err = readSchema(schemaFile); err != nil {
					return usage(fmt.Errorf("--schema: %w", err))
				}
			}
			if fixed, has := fixedValueTypes[d.Kind]; has && !cmd.Flags().Changed("value-type") {
				valueType = fixed.String()
			}
			for _, t := range []struct {
				to         *keel.Type
				flag, text string
			}{{&d.KeyType, "key-type", keyType}, {&d.UserKeyType, "user-key-type", userKeyType}, {&d.ValueType, "value-type", valueType}} {
				if t.flag == "user-key-type" && d.Kind != keel.KindMap && !cmd.Flags().Changed(t.flag) {
					continue
				}
				var err error
				if *t.to, err = keel.ParseType(t.text); err != nil {
					return usage(fmt.Errorf("--%s: %w", t.flag, err))
				}
			}
			ctx, cancel := a.bounded(cmd.Context())
			defer cancel()
			client, err := a.connect(ctx)
			if err != nil {
				return err
			}
			got, created, err := client.Declare(ctx, d)
			if err != nil {
				return err
			}
			return a.printDone("State", append(declarationRecord(got), field{Name: "created", Value: created}))
		},
	}
	f := c.Flags()
	f.StringVar(&kind, "kind", "", "value, list, map, reducing, aggregating, branched, job, event-timers or processing-timers")
	f.StringVar(&keyType, "key-type", "string", "string, int32, int64, bool, bytes or tuple(...); one per keyspace")
	f.StringVar(&userKeyType, "user-key-type", "string", "type of the user keys, maps only")
	f.StringVar(&valueType, "value-type", "string", "string, int32, int64, bool, bytes, float64 or json; a branched state or job has bytes, and timers have int64")
	f.StringVar(&function, "function", "", "function of a reducing or aggregating state, such as sum or quantiles(0.5,0.99); client for one in your program")
	f.StringVar(&schemaFile, "schema", "", "file with the schema of the values, as JSON; without it a state keeps its schema")
	expiry.add(c)
	feed.add(c)
	return c
}

func (a *app) stateList() *cobra.Command {
	return &cobra.Command{
		Use: "list [KEYSPACE]", Short: "List the declared states", Args: cobra.MaximumNArgs(1),
		Example: "  keelctl state list\n  keelctl state list flights -o json", ValidArgsFunction: a.completeKeyspaces,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := a.bounded(cmd.Context())
			defer cancel()
			client, err := a.connect(ctx)
			if err != nil {
				return err
			}
			states, err := client.States(ctx, strings.Join(args, ""))
			if err != nil {
				return err
			}
			out := a.list("State", "id", "keyspace", "name", "stateKind", "keyType", "valueType")
			for _, d := range states {
				if err := out.Add(declarationRecord(d)); err != nil {
					return err
				}
			}
			return out.End()
		},
	}
}

// version may be set by the linker.
var version string

func binaryVersion() string { return cmp.Or(version, buildinfo.Version()) }

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version of this binary", Args: cobra.NoArgs, Example: "  keelctl version -o json",
		RunE: func(*cobra.Command, []string) error {
			revision := ""
			if info, ok := debug.ReadBuildInfo(); ok {
				for _, s := range info.Settings {
					if s.Key == "vcs.revision" {
						revision = s.Value
					}
				}
			}
			return a.printOne("Version", record{{Name: "version", Value: binaryVersion()}, {Name: "revision", Value: revision},
				{Name: "go", Value: runtime.Version()}, {Name: "platform", Value: runtime.GOOS + "/" + runtime.GOARCH}})
		},
	}
}

func (a *app) configCommand() *cobra.Command {
	c := &cobra.Command{Use: "config", Short: "Inspect the configuration of keelctl", Example: "  keelctl config explain"}
	c.AddCommand(&cobra.Command{
		Use: "explain", Short: "Print each setting, its value and where it came from", Args: cobra.NoArgs,
		Example: "  keelctl config explain\n  KEELSTATE_ENDPOINTS=10.0.0.1:7401 keelctl config explain -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			out := a.list("Setting", "setting", "value", "origin")
			for _, s := range settings {
				value := cmd.Flags().Lookup(s.flag).Value.String()
				if err := out.Add(record{{Name: "setting", Value: s.name}, {Name: "value", Value: strings.Trim(value, "[]")},
					{Name: "origin", Value: a.origin(cmd, s)}}); err != nil {
					return err
				}
			}
			return out.End()
		},
	})
	return c
}
