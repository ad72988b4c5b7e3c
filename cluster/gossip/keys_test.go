package gossip

import (
	"bytes"
	"testing"
)

func TestKeyRotation(t *testing.T) {
	old, next := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
	a := start(t, "a", "c", func(o *Options) { o.Key = old })
	b := start(t, "b", "c", func(o *Options) { o.Key = old }, a.Addr())
	for step, keys := range [][][]byte{{old, next}, {next, old}, {next}} {
		for _, g := range []*Gossip{a, b} {
			if err := g.SetKeys(keys); err != nil {
				t.Fatal(err)
			}
			if _, err := b.list.Join([]string{a.Addr()}); err != nil {
				t.Fatalf("step %d: %v", step, err)
			}
		}
	}
	if _, err := start(t, "x", "c", func(o *Options) { o.Key = old }).list.Join([]string{a.Addr()}); err == nil {
		t.Error("the removed key still works")
	}
}
