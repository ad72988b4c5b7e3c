package meta

import (
	"fmt"
	"math"
	"slices"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/feed"
)

// feedState returns the state that holds the change feed of d, or nil.
func (v *View) feedState(d *Declaration) *Declaration {
	if f := v.State(d.Keyspace, feed.Name(d.ID)); f != nil && f.Kind == feed.Kind {
		return f
	}
	return nil
}

// Feed returns the settings of a state's change feed, which are zero if it has none.
func (v *View) Feed(d *Declaration) (feed.Settings, error) {
	if f := v.feedState(d); f != nil {
		return feed.ParseParams(f.ID, f.FunctionParams)
	}
	return feed.Settings{}, nil
}

func feedKey(source *Declaration) string {
	return nameKey(kindState, stateName(source.Keyspace, feed.Name(source.ID)))
}

// DeclareWithFeedTxn is DeclareTxn that also switches the state's feed on or off, or changes its
// retention. A state that it creates gets its feed from a second call.
func DeclareWithFeedTxn(v *View, want Declaration, settings feed.Settings) (txn broadcast.Txn, decl *Declaration, created bool, err error) {
	if txn, decl, created, err = DeclareTxn(v, want, nil); err == nil {
		err = checkFeed(v, decl, settings)
	}
	if err != nil || created {
		return txn, decl, created && err == nil, err
	}
	var b builder
	switch have := v.feedState(decl); {
	case have == nil && settings.On():
		err = b.startFeed(v, decl, settings)
	case have == nil && !Empty(txn):
		b.expectFeed(v, decl) // a feed that starts meanwhile may not allow this change
	case have == nil:
	case settings.Remove:
		b.dropState(v, have)
	case settings.On():
		var old feed.Settings
		old, err = v.Feed(decl)
		next := *have
		if next.FunctionParams = settings.Over(old).Params(); next.FunctionParams != have.FunctionParams {
			b.replace(kindState, feedKey(decl), have.Revision, next)
		}
	}
	if err == nil {
		err = b.err
	}
	return Join(txn, b.txn), decl, false, err
}

// checkFeed refuses what the changes of a feed could not describe.
func checkFeed(v *View, next *Declaration, settings feed.Settings) error {
	running := v.feedState(next) != nil && !settings.Remove
	switch {
	case next.Kind == feed.Kind:
		return base.Invalid("kind", "a feed is a setting of another state")
	case !running && !settings.On():
		return nil
	case !slices.Contains([]string{"value", "list", "map", "reducing", "aggregating"}, next.Kind):
		return base.Invalid("feed", fmt.Sprintf("a state of kind %s has no change feed", next.Kind))
	case running && v.StateByID(next.ID).TTL != next.TTL:
		return conflict("ttl_ms", "readers of the change feed have the old expiry times; switch the feed off (--no-feed) to change the TTL")
	case next.TTL.RefreshOnRead:
		return conflict("feed", "reads refresh this state's TTL, which a change feed would not show; let only writes refresh it")
	case !settings.On():
		return nil
	}
	if err := settings.Validate(); err != nil {
		return err
	}
	return v.RequireVersion(Version4, "a change feed")
}

func (b *builder) expectFeed(v *View, source *Declaration) {
	var revision base.Revision
	if f := v.State(source.Keyspace, feed.Name(source.ID)); f != nil {
		revision = f.Revision
	}
	b.expect(feedKey(source), revision)
}

func (b *builder) startFeed(v *View, source *Declaration, settings feed.Settings) error {
	id, name := v.next(counterState), feed.Name(source.ID)
	switch {
	case v.State(source.Keyspace, name) != nil:
		return conflict("feed", fmt.Sprintf("the feed is stored as the state %s, and one of that name exists; export it under another name and drop it", name))
	case id > math.MaxUint32:
		return &base.Error{Cause: base.ErrOutOfRange, Field: "id", Hint: "no state numbers are left", Ordinal: -1}
	}
	b.advance(v, counterState, id+1)
	b.expect(nameKey(kindState, stateName(source.Keyspace, source.Name)), v.StateByID(source.ID).Revision)
	b.replace(kindState, feedKey(source), 0, Declaration{ID: uint32(id), Keyspace: source.Keyspace, Name: name, Kind: feed.Kind, KeyType: source.KeyType,
		ValueType: "bytes", Function: feed.Function(source.ID), FunctionParams: settings.Params(), CodecVersion: 1})
	return nil
}
