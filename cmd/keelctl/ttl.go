package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	keel "github.com/keelstate/keelstate/client"
)

// ttlFlags are the TTL options of state declare.
type ttlFlags struct {
	duration, update, visibility, domain string
	cleanup                              []string
	ttl                                  keel.TTL
	remove                               bool
}

func cleanupNames() []string { return []string{"read", "snapshot", "compaction"} }

// cleanupOff lists the switches in the order of cleanupNames.
func cleanupOff(t *keel.TTL) []*bool {
	return []*bool{&t.NoReadCleanup, &t.NoSnapshotCleanup, &t.NoCompactionCleanup}
}

func (t *ttlFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&t.duration, "ttl", "", "time to live, such as 10s, 12h or 30d; replaces all TTL settings of an existing state")
	f.BoolVar(&t.remove, "no-ttl", false, "remove the TTL of an existing state; what has expired stays expired")
	f.StringVar(&t.update, "ttl-update", "write", "what restarts the time to live: write or read-write")
	f.StringVar(&t.visibility, "ttl-visibility", "never-expired", "what reads return: never-expired or until-cleaned")
	f.StringVar(&t.domain, "ttl-time", "processing", "processing or event; cannot be changed later")
	f.DurationVar(&t.ttl.Idle, "ttl-idle", 0, "let event time advance by itself after so long without a watermark")
	f.StringSliceVar(&t.cleanup, "ttl-cleanup", cleanupNames(), "when expired values are removed: any of read, snapshot, compaction, or none")
	f.IntVar(&t.ttl.IncrementalCleanup, "ttl-incremental", 0, "check so many entries for expiry per access to the state")
	f.DurationVar(&t.ttl.CompactionPeriod, "ttl-compaction-period", 0, "how often to look for expired values to compact away (default half of --ttl, at least 20s)")
	c.MarkFlagsMutuallyExclusive("ttl", "no-ttl")
}

// parse returns the TTL of the command line, or nil if it has none.
func (t *ttlFlags) parse(flags *pflag.FlagSet) (ttl *keel.TTL, err error) {
	if !flags.Changed("ttl") {
		flags.Visit(func(f *pflag.Flag) {
			if strings.HasPrefix(f.Name, "ttl-") {
				err = fmt.Errorf("--%s: give --ttl too", f.Name)
			}
		})
		return nil, err
	}
	if t.ttl.Duration, err = parseTTL(t.duration); err != nil {
		return nil, fmt.Errorf("--ttl %q: %w", t.duration, err)
	}
	for _, c := range []struct {
		flag, given, off, on string
		to                   *bool
	}{
		{"ttl-update", t.update, "write", "read-write", &t.ttl.RefreshOnRead},
		{"ttl-visibility", t.visibility, "never-expired", "until-cleaned", &t.ttl.ReturnExpired},
		{"ttl-time", t.domain, "processing", "event", &t.ttl.EventTime},
	} {
		if *c.to = c.given == c.on; !*c.to && c.given != c.off {
			return nil, fmt.Errorf("--%s %q: use %s or %s", c.flag, c.given, c.off, c.on)
		}
	}
	for _, name := range t.cleanup {
		if !slices.Contains(cleanupNames(), name) && !slices.Equal(t.cleanup, []string{"none"}) {
			return nil, fmt.Errorf("--ttl-cleanup %q: use any of read, snapshot and compaction, or none alone", name)
		}
	}
	for i, off := range cleanupOff(&t.ttl) {
		*off = !slices.Contains(t.cleanup, cleanupNames()[i])
	}
	return &t.ttl, nil
}

// parseTTL reads a Go duration or whole days.
func parseTTL(text string) (time.Duration, error) {
	if digits, ok := strings.CutSuffix(text, "d"); ok {
		if days, err := strconv.ParseUint(digits, 10, 32); err == nil {
			text = fmt.Sprintf("%dh", 24*days)
		}
	}
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 {
		return 0, errors.New("use a duration from 1ms to 100 years with its unit, such as 10s, 12h or 30d; --no-ttl removes a TTL")
	}
	return d, nil
}

// ttlFields show a TTL in the words of the flags; all are null without one.
func ttlFields(t *keel.TTL) record {
	r := record{{Name: "ttl"}}
	for _, name := range strings.Fields(ttlOptionColumns) {
		r = append(r, field{Name: name, Wide: true})
	}
	if t == nil {
		return r
	}
	word := func(set bool, on, off string) string {
		if set {
			return on
		}
		return off
	}
	var cleanup []string
	for i, off := range cleanupOff(t) {
		if !*off {
			cleanup = append(cleanup, cleanupNames()[i])
		}
	}
	for i, value := range []any{
		t.Duration.String(), t.Duration.Milliseconds(), word(t.RefreshOnRead, "read-write", "write"),
		word(t.ReturnExpired, "until-cleaned", "never-expired"), word(t.EventTime, "event", "processing"), t.Idle.Milliseconds(),
		word(cleanup == nil, "none", strings.Join(cleanup, ",")), t.IncrementalCleanup, t.CompactionPeriod.Milliseconds(),
	} {
		r[i].Value = value
	}
	return r
}

const ttlOptionColumns = "ttlMs ttlUpdate ttlVisibility ttlTime ttlIdleMs ttlCleanup ttlIncremental ttlCompactionPeriodMs"

func (a *app) parseEventTime(what, text string) (time.Time, error) {
	if ms, err := strconv.ParseInt(text, 10, 64); err == nil {
		if ms >= 1e9 && ms < 1e10 {
			a.prose("%s %d is in 1970, because a number counts milliseconds; for seconds, append 000", what, ms)
		}
		return time.UnixMilli(ms), nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return t, usage(fmt.Errorf("%s %q: use milliseconds since 1970 or a time such as 2026-01-31T12:00:00Z", what, text))
	}
	return t, nil
}

func (a *app) stateWatermark() *cobra.Command {
	return &cobra.Command{
		Use: "watermark KEYSPACE [TIME]", Short: "Print a keyspace's event time, or advance it to at least TIME; it never goes back", Args: cobra.RangeArgs(1, 2),
		Example:           "  keelctl state watermark clicks\n  keelctl state watermark clicks 2026-01-31T12:00:00Z\n  keelctl state watermark clicks 1769860800000",
		ValidArgsFunction: a.completeKeyspaces,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return a.printWatermark(cmd.Context(), args[0])
			}
			t, err := a.parseEventTime("TIME", args[1])
			if err != nil {
				return err
			}
			ctx, cancel := a.bounded(cmd.Context())
			defer cancel()
			client, err := a.connect(ctx)
			if err != nil {
				return err
			}
			if err := client.Keyspace(args[0], keel.Type{}).AdvanceWatermark(ctx, t); err != nil {
				return err
			}
			return a.printDone("Watermark", record{{Name: "keyspace", Value: args[0]}, {Name: "atLeast", Value: t.UTC().Format(time.RFC3339Nano)}})
		},
	}
}

// printWatermark prints the event time that every shard has reached.
func (a *app) printWatermark(ctx context.Context, keyspace string) error {
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	client, err := a.connect(ctx)
	if err != nil {
		return err
	}
	t, err := client.Keyspace(keyspace, keel.Type{}).Watermark(ctx)
	if err != nil {
		return err
	}
	return a.printOne("Watermark", record{{Name: "keyspace", Value: keyspace}, {Name: "atLeast", Value: showTime(t)}})
}
