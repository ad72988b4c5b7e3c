package meta

import (
	"fmt"
	"maps"
	"slices"

	"github.com/keelstate/keelstate/broadcast"
)

// VersionTuning adds Declaration.Tuning.
const VersionTuning = 3

// RequireState is State with base.ErrNotFound in place of nil.
func (v *View) RequireState(keyspace, name string) (*Declaration, error) {
	if d := v.State(keyspace, name); d != nil {
		return d, nil
	}
	return nil, notFound("name", fmt.Sprintf("no state %.255q in keyspace %.255q; see: keelctl state list", name, keyspace))
}

// TuneTxn changes the named switches of a state, all or none, and returns the new
// declaration. The transaction is empty if nothing changes.
func TuneTxn(v *View, keyspace, name string, changes map[string]string) (txn broadcast.Txn, decl *Declaration, err error) {
	if err := v.RequireVersion(VersionTuning, "setting the switches of a state"); err != nil {
		return txn, nil, err
	}
	have, err := v.RequireState(keyspace, name)
	if err != nil {
		return txn, nil, err
	}
	next := *have
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		if err := next.Tuning.Set(have.Kind, key, changes[key]); err != nil {
			return txn, nil, err
		}
	}
	return replaceState(have, next)
}
