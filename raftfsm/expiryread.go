package raftfsm

import (
	"bytes"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
)

// Expiring returns the states that have or had a TTL, in order of their ids.
func (h *Header) Expiring() []*state.Declaration {
	var out []*state.Declaration
	for _, d := range h.Declarations() {
		if d.TTL.Used() {
			out = append(out, d)
		}
	}
	return out
}

// Observe has met called for each value with a timestamp that Read and ReadMany use
// or hide from now on; see state.Unexpired.
func (v *ReadView) Observe(met func(id engine.FamilyID, key []byte, timestamp uint64)) {
	v.observed = v.without((*state.Declaration).Hidden)
	v.observed.Met = met
}

// HideExpired makes Read and ReadMany show what a write would find, also in a state that
// returns expired values.
func (v *ReadView) HideExpired() { v.observed = v.without((*state.Declaration).Horizon) }

// visible is the view as a read of state d sees it.
func (v *ReadView) visible(d *state.Declaration) engine.Reader {
	if !d.TTL.Used() {
		return v.view
	}
	if v.observed != nil {
		return v.observed
	}
	return v.without((*state.Declaration).Hidden)
}

// live is the view without expired values, which is the same on all replicas.
func (v *ReadView) live() engine.Reader { return v.without((*state.Declaration).Horizon) }

func (v *ReadView) without(horizon func(*state.Declaration, uint64) uint64) *state.Unexpired {
	return &state.Unexpired{Below: v.view, Horizon: func(id engine.FamilyID) (uint64, bool) {
		d := v.Declaration(id)
		if d == nil || !d.TTL.Used() {
			return 0, false
		}
		return horizon(d, v.ClockMs), true
	}}
}

// maxExaminedBytes bounds what one call of findExpired reads.
const maxExaminedBytes = 32 << 20

// findExpired examines up to limit entries of a family, starting at a key, and calls
// found for the expired ones. next is where to continue, or nil at the end.
func findExpired(r engine.Reader, id engine.FamilyID, horizon uint64, from []byte, limit int, found func(key []byte)) (examined int, next []byte, err error) {
	it := r.Scan(id, from, nil, engine.ScanOptions{})
	defer it.Close()
	for size := 0; it.Next(); examined++ {
		if examined == limit || size > maxExaminedBytes {
			return examined, bytes.Clone(it.Key()), nil
		}
		size += len(it.Key()) + len(it.Value())
		if engine.Expired(it.Value(), horizon) {
			found(it.Key())
		}
	}
	return examined, nil, it.Err()
}

// ExpiredKeys examines up to limit entries of a state, starting at an engine key, and
// returns the keys of the expired ones. next is where to continue, or nil at the end.
func (v *ReadView) ExpiredKeys(id engine.FamilyID, from []byte, limit int) (keys [][]byte, next []byte, err error) {
	d := v.Declaration(id)
	if d == nil {
		return nil, nil, undeclared(id, -1, "state")
	}
	_, next, err = findExpired(v.view, id, d.Horizon(v.ClockMs), from, limit, func(key []byte) { keys = append(keys, bytes.Clone(key)) })
	return keys, next, err
}
