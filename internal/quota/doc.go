// Package quota enforces the limits of keyspaces on one node (docs/quotas.md): the rate
// of the writes that the node leads, and the cap on stored bytes. The limits are records
// of package meta, and package nonkeyed divides the room for non-keyed state.
//
// The package decides before a write is proposed, so it may use the clock, and all that
// it remembers may be lost. It must not know Raft, gRPC or a concrete engine.
//
// Concurrency: a Manager is safe for concurrent use. One mutex guards all accounts, and
// writes to keyspaces without a quota never take it.
//
// Invariants:
//
//	QU1  Only a leader charges. It refunds what was replayed or has to be sent again, so
//	     a write counts once.
//	QU2  A write's size does not decide whether it is admitted, only how long the next
//	     ones wait. A refused write that keeps returning is admitted at its turn.
//	QU3  A refusal by the rate is retryable, so it never ends a write that is in doubt.
//	QU4  The cap on stored bytes never refuses a removal.
package quota
