package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/state/ttl"
)

const timerColumns = "key namespace time timeMs group version"

var timerKinds = []keel.Kind{keel.KindEventTimers, keel.KindProcessingTimers}

// timerSet is what both kinds of timers have.
type timerSet interface {
	Set(ctx context.Context, key any, at time.Time) (keel.Token, error)
	Delete(ctx context.Context, key any, at time.Time) (keel.Token, error)
	Scan(ctx context.Context, o keel.ScanOptions) iter.Seq2[keel.Timer, error]
}

func (t *target) openTimers(ctx context.Context) (timerSet, error) {
	if t.decl.Kind == keel.KindEventTimers {
		s, err := keel.OpenEventTimers(ctx, t.space, t.decl.Name)
		if err == nil && t.inSpace {
			s = s.In(t.name)
		}
		return s, err
	}
	s, err := keel.OpenProcessingTimers(ctx, t.space, t.decl.Name)
	if err == nil && t.inSpace {
		s = s.In(t.name)
	}
	return s, err
}

func (a *app) parseTimerTime(flag, text string) (time.Time, error) {
	at, err := a.parseEventTime(flag, text)
	if err == nil && (at.Before(time.UnixMilli(0)) || at.After(time.UnixMilli(ttl.MaxEventTimeMs))) {
		err = usage(fmt.Errorf("%s %q: use a time from 1970 to the year 9999; a number counts milliseconds", flag, text))
	}
	return at, err
}

func (a *app) timerCommand() *cobra.Command {
	return group("timer", "Set, delete and list timers",
		a.timerWrite("set", "Set a timer; a key and namespace have one per millisecond", timerSet.Set),
		a.timerWrite("delete", "Delete a timer, if it is set", timerSet.Delete), a.timerList(), a.timerDue())
}

func (a *app) timerWrite(name, short string, do func(timerSet, context.Context, any, time.Time) (keel.Token, error)) *cobra.Command {
	var text string
	return a.dataCommand(verb{use: name + " KEYSPACE NAME --key K --time T", short: short, kinds: timerKinds,
		example: "  keelctl timer " + name + " shop reminders --key ann --time 2026-01-31T12:00:00Z",
		flags: func(c *cobra.Command) {
			c.Flags().StringVar(&text, "time", "", "time of the timer: RFC 3339 or milliseconds since 1970")
			c.MarkFlagsOneRequired("time")
		},
		run: func(ctx context.Context, t *target, _ []string) error {
			at, err := t.app.parseTimerTime("--time", text)
			if err != nil {
				return err
			}
			s, err := t.openTimers(ctx)
			if err != nil {
				return err
			}
			return t.written(do(s, ctx, t.key, at))
		}})
}

func (t *target) timerRecord(timer keel.Timer) record {
	return record{{Name: "key", Value: t.show(t.decl.KeyType, timer.Key)}, {Name: "namespace", Value: t.showNamespace(timer.Namespace)},
		{Name: "time", Value: showTime(timer.Time)}, {Name: "timeMs", Value: timer.Time.UnixMilli(), Wide: true},
		{Name: "group", Value: timer.Group, Wide: true}, {Name: "version", Value: timer.Version, Wide: true}}
}

func (t *target) printTimers(timers iter.Seq2[keel.Timer, error]) error {
	out := t.app.list("Timer", "key", "namespace", "time")
	for timer, err := range timers {
		if err == nil {
			err = out.Add(t.timerRecord(timer))
		}
		if err != nil {
			return err
		}
	}
	return out.End()
}

// listed is a slice as the sequence that a read would give.
func listed[T any](items []T, err error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		if err != nil {
			yield(*new(T), err)
			return
		}
		for _, item := range items {
			if !yield(item, nil) {
				return
			}
		}
	}
}

func (a *app) timerList() *cobra.Command {
	var limit uint64
	return a.dataCommand(verb{use: "list KEYSPACE NAME", short: "List the timers, due or not, by key group and time", kinds: timerKinds, keyless: true, groups: true,
		example: "  keelctl timer list shop reminders\n  keelctl timer list shop reminders --key-groups 0:64 -o jsonl",
		flags: func(c *cobra.Command) {
			c.Flags().Uint64Var(&limit, "limit", 0, "the largest number of timers, 0 for all")
		},
		run: func(ctx context.Context, t *target, _ []string) error {
			s, err := t.openTimers(ctx)
			if err != nil {
				return err
			}
			return t.printTimers(s.Scan(ctx, t.scanOptions(limit)))
		}})
}

func (a *app) timerDue() *cobra.Command {
	var limit int
	var watermark string
	return a.dataCommand(verb{use: "due KEYSPACE NAME", short: "List the timers that are due, earliest first; they stay set", kinds: timerKinds, keyless: true, groups: true,
		example: "  keelctl timer due shop reminders\n  keelctl timer due shop windows --watermark 2026-01-31T12:00:00Z",
		flags: func(c *cobra.Command) {
			c.Flags().IntVar(&limit, "limit", 100, "the largest number of timers, from 1 to 10000")
			c.Flags().StringVar(&watermark, "watermark", "", "for event timers, the time up to which they are due: RFC 3339 or milliseconds since 1970")
			c.Flags().Lookup("namespace").Hidden = true
		},
		run: func(ctx context.Context, t *target, _ []string) error {
			switch event := t.decl.Kind == keel.KindEventTimers; {
			case t.inSpace:
				return usage(errors.New("--namespace: due timers are those of all namespaces; leave it out, or use keelctl timer list"))
			case event && !t.given("watermark"):
				return usage(errors.New("--watermark: give the event time up to which timers are due"))
			case !event && t.given("watermark"):
				return usage(errors.New("--watermark: processing timers are due by their shard's clock; leave it out"))
			}
			return t.printTimers(listed(t.dueTimers(ctx, watermark, limit)))
		}})
}

func (t *target) dueTimers(ctx context.Context, watermark string, limit int) ([]keel.Timer, error) {
	if t.decl.Kind == keel.KindProcessingTimers {
		s, err := keel.OpenProcessingTimers(ctx, t.space, t.decl.Name)
		if err != nil {
			return nil, err
		}
		return s.DueNow(ctx, t.groups, limit)
	}
	at, err := t.app.parseTimerTime("--watermark", watermark)
	if err != nil {
		return nil, err
	}
	s, err := keel.OpenEventTimers(ctx, t.space, t.decl.Name)
	if err != nil {
		return nil, err
	}
	return s.Due(ctx, t.groups, at, limit)
}
