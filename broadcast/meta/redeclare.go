package meta

import (
	"fmt"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/schema"
	"github.com/keelstate/keelstate/internal/state/ttl"
)

// requireStateVersion refuses a declaration that needs a newer cluster version.
func requireStateVersion(v *View, d *Declaration) error {
	switch {
	case d.Kind == "branched":
		return v.RequireVersion(Version4, "branched state")
	case d.Kind == "job":
		return v.RequireVersion(Version4, "ownership of key groups")
	case d.Kind == "event-timers" || d.Kind == "processing-timers":
		return v.RequireVersion(Version4, "a set of timers")
	case d.TTL != (ttl.Config{}):
		return v.RequireVersion(VersionStateModel, "TTL")
	case d.Schema != "":
		return v.RequireVersion(VersionStateModel, "a schema")
	case d.Function == "client":
		return v.RequireVersion(VersionStateModel, "a function that runs in the client")
	}
	return nil
}

// maxSchemasBytes bounds the schemas of all states, so that their list fits in one
// message. Concurrent changes may each pass it by one schema.
const maxSchemasBytes = 2 << 20

func checkSchemaRoom(v *View, growth int) error {
	if growth <= 0 {
		return nil
	}
	total := growth
	for _, d := range v.States() {
		total += len(d.Schema)
	}
	if total > maxSchemasBytes {
		return &base.Error{Cause: base.ErrTooLarge, Field: "schema", Ordinal: -1, Hint: fmt.Sprintf(
			"the schemas of all states would have %d bytes, at most %d; drop unused states", total, maxSchemasBytes)}
	}
	return nil
}

// redeclare applies to an existing state the parts of want that may change. The
// transaction is empty if nothing does.
func redeclare(v *View, have, want *Declaration) (txn broadcast.Txn, decl *Declaration, err error) {
	if err := sameState(have, want); err != nil {
		return txn, nil, err
	}
	next := *have
	if next.TTL, err = ttl.Changed(have.TTL, want.TTL); err != nil {
		return txn, nil, err
	}
	if next.Schema, err = schema.Evolve(have.Schema, want.Schema); err != nil {
		return txn, nil, err
	}
	if err := checkSchemaRoom(v, len(next.Schema)-len(have.Schema)); err != nil {
		return txn, nil, err
	}
	return replaceState(have, next)
}

func replaceState(have *Declaration, next Declaration) (txn broadcast.Txn, decl *Declaration, err error) {
	if next == *have {
		return txn, have, nil
	}
	var b builder
	b.replace(kindState, nameKey(kindState, stateName(have.Keyspace, have.Name)), have.Revision, next)
	txn, err = b.done()
	return txn, &next, err
}
