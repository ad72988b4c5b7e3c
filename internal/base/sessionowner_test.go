package base

import "testing"

func TestSessionOwner(t *testing.T) {
	o := SessionOwnerOf("abc") // its SHA-256 starts with ba7816bf
	for from, want := range map[SessionID]SessionID{1: 0x7816bf, 0x7816bf: 0x7816bf, 0x7816c0: 0x17816bf} {
		if got := o.FirstID(from); got != want || !o.Owns(got) || SessionOwnerOf("abd").Owns(got) {
			t.Errorf("from %x: got %x, want %x", from, got, want)
		}
	}
}
