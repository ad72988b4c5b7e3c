package raftfsm

import "github.com/keelstate/keelstate/engine"

// WasDropped says whether the shard has applied the drop of a state.
func (v *ReadView) WasDropped(id engine.FamilyID) (bool, error) {
	_, found, err := v.view.Get(engine.MetaFamily, droppedKey(id))
	return found, err
}
