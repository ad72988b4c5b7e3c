package meta

import (
	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/ttl"
)

// requireStateVersion refuses a declaration that needs a newer cluster version.
func requireStateVersion(v *View, d *Declaration) error {
	if d.TTL != (ttl.Config{}) {
		return v.RequireVersion(VersionStateModel, "TTL")
	}
	return nil
}

// redeclare applies to an existing state the parts of want that may change. The
// transaction is empty if nothing does.
func redeclare(have, want *Declaration) (txn broadcast.Txn, decl *Declaration, err error) {
	if err := sameState(have, want); err != nil {
		return txn, nil, err
	}
	next := *have
	if next.TTL, err = ttl.Changed(have.TTL, want.TTL); err != nil {
		return txn, nil, err
	}
	if next == *have {
		return txn, have, nil
	}
	var b builder
	b.replace(kindState, nameKey(kindState, stateName(have.Keyspace, have.Name)), have.Revision, next)
	txn, err = b.done()
	return txn, &next, err
}
