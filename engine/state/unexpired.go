package state

import (
	"bytes"

	"github.com/keelstate/keelstate/engine"
)

// Unexpired is a reader that hides expired values. What it returns does not depend
// on what compaction has removed.
type Unexpired struct {
	Below engine.Reader
	// Horizon returns the newest timestamp to hide, and false for a family without TTL.
	Horizon func(engine.FamilyID) (uint64, bool)
	// Met, if set, is told of each value with a timestamp that was hidden or used. A
	// scanned value counts as used when the scan moves past it. key is valid during the call.
	Met func(f engine.FamilyID, key []byte, timestamp uint64)
}

func (u *Unexpired) report(f engine.FamilyID, key, value []byte) {
	if u.Met == nil {
		return
	}
	if timestamp := engine.Timestamp(value); timestamp != 0 {
		u.Met(f, key, timestamp)
	}
}

// Get implements engine.Reader.
func (u *Unexpired) Get(f engine.FamilyID, key []byte) ([]byte, bool, error) {
	value, found, err := u.Below.Get(f, key)
	if horizon, ok := u.Horizon(f); ok && found {
		u.report(f, key, value)
		if engine.Expired(value, horizon) {
			return nil, false, err
		}
	}
	return value, found, err
}

// MultiGet implements engine.Reader.
func (u *Unexpired) MultiGet(f engine.FamilyID, keys [][]byte) ([][]byte, error) {
	values, err := u.Below.MultiGet(f, keys)
	if horizon, ok := u.Horizon(f); ok {
		for i, value := range values {
			u.report(f, keys[i], value)
			if engine.Expired(value, horizon) {
				values[i] = nil
			}
		}
	}
	return values, err
}

// Scan implements engine.Reader. The limit counts unexpired values.
func (u *Unexpired) Scan(f engine.FamilyID, lo, hi []byte, o engine.ScanOptions) engine.Iterator {
	horizon, ok := u.Horizon(f)
	if !ok {
		return u.Below.Scan(f, lo, hi, o)
	}
	o.KeysOnly = false // the timestamp is in the value
	return &unexpiredIterator{Iterator: u.Below.Scan(f, lo, hi, o), of: u, family: f, horizon: horizon,
		lo: bytes.Clone(lo), hi: bytes.Clone(hi), options: o}
}

// unexpiredIterator first scans with the caller's limit, which is enough unless
// something has expired, and then continues without one.
type unexpiredIterator struct {
	engine.Iterator
	of             *Unexpired
	family         engine.FamilyID
	horizon        uint64
	lo, hi         []byte
	options        engine.ScanOptions
	seen, returned int
	positioned     bool
}

func (it *unexpiredIterator) Next() bool {
	for {
		if it.positioned {
			it.positioned = false
			it.of.report(it.family, it.Key(), it.Value())
			if it.seen == it.options.Limit && it.returned < it.seen {
				it.continueUnlimited()
			}
		}
		if it.options.Limit > 0 && it.returned == it.options.Limit || !it.Iterator.Next() {
			return false
		}
		it.positioned = true
		it.seen++
		if !engine.Expired(it.Value(), it.horizon) {
			it.returned++
			return true
		}
	}
}

func (it *unexpiredIterator) continueUnlimited() {
	if it.options.Reverse {
		it.hi = bytes.Clone(it.Key())
	} else {
		it.lo = append(bytes.Clone(it.Key()), 0)
	}
	it.Close()
	it.Iterator = it.of.Below.Scan(it.family, it.lo, it.hi, engine.ScanOptions{Reverse: it.options.Reverse})
}
