// Package ancestry tells a node's current data directory from an old copy or a
// clone of it.
//
// A directory holds a history of the times it was started. Its peers remember the
// newest history they have seen, and accept only one that extends it. Counting
// starts is not enough: a refused copy would restart until its count is highest.
//
// It must not know the network, Raft or the cluster's metadata.
//
// Concurrency: a History is an immutable value. A Book is safe for concurrent use,
// and reading it never waits for the disk.
//
// Invariants:
//
//	AN1  A node's own history is durable before a peer sees it.
//	AN2  What is remembered of a peer is replaced only by a history that extends
//	     it, whether the peer shows it or another node relays it.
//	AN3  The oldest boots are dropped only after every peer has accepted a later
//	     one, so no number of restarts makes a refused copy acceptable.
package ancestry
