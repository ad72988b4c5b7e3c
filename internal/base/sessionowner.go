package base

import (
	"crypto/sha256"
	"encoding/binary"
)

// SessionOwner is a hash of a client's name. With TLS it is the low 24 bits of the
// client's session ids. Any node can then check ownership without a lookup, and at any
// cluster version, because nothing new is stored.
type SessionOwner uint32

const sessionOwners = 1 << 24

// SessionOwnerOf returns the owner for a client's name.
func SessionOwnerOf(name string) SessionOwner {
	sum := sha256.Sum256([]byte(name))
	return SessionOwner(binary.BigEndian.Uint32(sum[:]) % sessionOwners)
}

// Owns reports whether a session belongs to the owner.
func (o SessionOwner) Owns(id SessionID) bool { return id%sessionOwners == SessionID(o) }

// FirstID returns the owner's smallest id that is not below from.
func (o SessionOwner) FirstID(from SessionID) SessionID {
	return from + (SessionID(o)-from)%sessionOwners
}
