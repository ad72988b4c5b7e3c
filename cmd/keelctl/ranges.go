package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
)

type mapRange = keel.MapRange[any, any]

// boundFlags select user keys of a map.
var boundFlags = []struct {
	name, help string
	narrow     func(mapRange, any) mapRange
}{
	{"from", "only user keys from this one on", mapRange.From},
	{"after", "only user keys above this one", mapRange.After},
	{"before", "only user keys below this one", mapRange.Before},
	{"through", "only user keys up to and including this one", mapRange.Through},
	{"prefix", "only strings or bytes that start with this, or tuples that start with these fields", mapRange.Prefix},
}

// rangeFlags are the options of the commands on a range of a map.
type rangeFlags struct {
	bounds  []string // as in boundFlags
	reverse bool
	limit   uint
}

func (o *rangeFlags) addBounds(c *cobra.Command) {
	o.bounds = make([]string, len(boundFlags))
	for i, b := range boundFlags {
		c.Flags().StringVar(&o.bounds[i], b.name, "", b.help)
	}
	c.MarkFlagsMutuallyExclusive("from", "after")
	c.MarkFlagsMutuallyExclusive("before", "through")
}

func (o *rangeFlags) addForReads(c *cobra.Command) {
	o.addBounds(c)
	c.Flags().BoolVar(&o.reverse, "reverse", false, "from the highest user key down; the bounds mean the same")
	c.Flags().UintVar(&o.limit, "limit", 0, "the largest number of entries, 0 for all")
}

// bounded returns the range, and whether any bound is given.
func (o *rangeFlags) bounded(t *target, m *keel.Map[any, any]) (r mapRange, given bool, _ error) {
	r = m.Range(t.key)
	for i, b := range boundFlags {
		if !t.given(b.name) {
			continue
		}
		userKey, err := t.parse("--"+b.name, t.decl.UserKeyType, o.bounds[i])
		if err != nil && b.name == "prefix" {
			userKey, err = t.firstFields(o.bounds[i], err)
		}
		if err != nil {
			return r, false, err
		}
		r, given = b.narrow(r, userKey), true
	}
	return r, given, nil
}

// firstFields reads a tuple that is shorter than the user keys. Other text is the error notWhole.
func (t *target) firstFields(text string, notWhole error) (any, error) {
	var fields []keel.Type
	for typ := t.decl.UserKeyType; typ.IsTuple() && len(fields) < typ.NumFields()-1; {
		fields = append(fields, typ.Field(len(fields)))
		shorter, err := keel.TupleOf(fields...)
		if err != nil {
			return nil, err
		}
		if v, err := t.parse("--prefix", shorter.Type(), text); err == nil {
			return v, nil
		}
	}
	return nil, notWhole
}

// entries asks for a range only if a flag needs one, since older clusters have none.
func (o *rangeFlags) entries(ctx context.Context, t *target, m *keel.Map[any, any]) iter.Seq2[keel.Entry[any, any], error] {
	r, given, err := o.bounded(t, m)
	switch {
	case err != nil:
		return listed[keel.Entry[any, any]](nil, err)
	case !given && !o.reverse && o.limit == 0:
		return m.Entries(ctx, t.key)
	case o.reverse:
		r = r.Reverse()
	}
	if o.limit > 0 {
		r = r.Limit(asCount(o.limit))
	}
	return r.Entries(ctx)
}

func asCount(n uint) int { return int(min(n, math.MaxInt)) }

func (a *app) mapRemoveRange() *cobra.Command {
	var o rangeFlags
	return a.mapVerb("remove-range KEYSPACE NAME --key K", "Remove the entries within bounds or under a prefix",
		"  keelctl map remove-range flights routes --key ATL --from A --before K\n  keelctl map remove-range flights routes --key ATL --prefix J", 0, 0, false, o.addBounds,
		func(ctx context.Context, t *target, m *keel.Map[any, any], _ any, _ []string) error {
			const remedy = "keelctl map clear removes all entries"
			for i, b := range boundFlags {
				// An unset shell variable must not remove the whole map. --before and --through then select next to nothing.
				if t.given(b.name) && o.bounds[i] == "" && slices.Contains([]string{"from", "after", "prefix"}, b.name) {
					return usage(fmt.Errorf("--%s: it is empty, which bounds nothing; give a user key; %s", b.name, remedy))
				}
			}
			r, given, err := o.bounded(t, m)
			if err != nil {
				return err
			}
			if !given {
				return usage(errors.New("give --from, --after, --before, --through or --prefix; " + remedy))
			}
			return t.written(r.Remove(ctx))
		})
}

// endFlags are the options of list get.
type endFlags struct{ first, last uint }

func (o *endFlags) add(c *cobra.Command) {
	c.Flags().UintVar(&o.first, "first", 0, "only the first `N` elements")
	c.Flags().UintVar(&o.last, "last", 0, "only the last `N` elements, in the list's order")
	c.MarkFlagsMutuallyExclusive("first", "last")
}

func (o *endFlags) elements(ctx context.Context, t *target, l *keel.List[any]) iter.Seq2[any, error] {
	switch {
	case t.given("first"):
		return listed(l.First(ctx, t.key, asCount(o.first)))
	case t.given("last"):
		return listed(l.Last(ctx, t.key, asCount(o.last)))
	}
	return l.All(ctx, t.key)
}

func (a *app) listTrim(name, short string, trim func(*keel.List[any], context.Context, any, int) (keel.Token, error)) *cobra.Command {
	var count uint
	return a.dataCommand(verb{use: name + " KEYSPACE NAME --key K --count N", short: short, kinds: []keel.Kind{keel.KindList},
		example: "  keelctl list " + name + " flights late --key ATL --count 10",
		flags: func(c *cobra.Command) {
			c.Flags().UintVar(&count, "count", 0, "the number `N` of elements, at most 100000")
			c.MarkFlagsOneRequired("count")
		},
		run: func(ctx context.Context, t *target, _ []string) error {
			l, err := t.openList(ctx)
			if err != nil {
				return err
			}
			return t.written(trim(l, ctx, t.key, asCount(count)))
		}})
}
