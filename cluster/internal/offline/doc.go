// Package offline reads the state in a checkpoint, a savepoint or the data directories
// of stopped nodes, without a cluster (docs/bulk-data.md).
//
// It must not know: the network, the client API, concrete engines and object stores.
//
// Concurrency: a Reader belongs to one goroutine.
//
// Invariants:
//
//	OF1  A source is only read. Stores and logs are opened as copies in the work directory.
//	OF2  Each key group is read from at most one shard.
//	OF3  A key group that is missing, or known to be out of date, is among the gaps.
package offline
