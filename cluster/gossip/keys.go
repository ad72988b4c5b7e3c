package gossip

import (
	"bytes"
	"errors"
	"slices"

	"github.com/keelstate/keelstate/internal/base"
)

// SetKeys replaces the keys of gossip that was started with one. The first key encrypts,
// and all decrypt. Calls must not overlap.
func (g *Gossip) SetKeys(keys [][]byte) error {
	if g.keyring == nil || len(keys) == 0 {
		return base.Invalid("keys", "turning encryption on or off needs a restart")
	}
	for _, key := range keys {
		if err := g.keyring.AddKey(key); err != nil {
			return err
		}
	}
	err := g.keyring.UseKey(keys[0])
	for _, old := range slices.Clone(g.keyring.GetKeys()) {
		if !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, old) }) {
			err = errors.Join(err, g.keyring.RemoveKey(old))
		}
	}
	return err
}
