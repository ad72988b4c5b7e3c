// Package nonkeyed is users' state that has no key group: broadcast maps and operator
// lists. It lives in the system group's map beside the cluster's metadata, so every
// node has all of it in memory (docs/formats/non-keyed-state.md).
//
// The package reads a meta.View and builds conditional transactions, as package meta
// does. It must not know Raft, the network or clocks.
//
// Concurrency: all functions are pure. A Watch belongs to one goroutine.
//
// Invariants:
//
//	NK1  Every write is conditional on the head of its incarnation, so writes are
//	     totally ordered and the head's byte count is exact.
//	NK2  The content never exceeds MaxClusterBytes, and no user's name or key reaches
//	     a key of the metadata.
//	NK3  A session's write is applied at most once, and never after a later one.
//	NK4  Each incarnation has its own content. A rollback stages the next one's
//	     unseen, and the change of incarnation makes it live in one step.
//	NK5  A watch delivers every change after its revision in order, or fails.
package nonkeyed
