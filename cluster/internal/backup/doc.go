// Package backup does a node's work for checkpoints, rollbacks and restores:
// barriers, uploads, the changelog, fetching files, and running the coordinator of
// package checkpoint. There is one Manager per node and one Shard per replica.
//
// It must not know package cluster, which it sees through the interfaces Node,
// Replica, Snapshots and Metrics. The public calls and their result types are
// defined there, because they are part of the exported API.
//
// Concurrency: Manager and Shard are safe for use by many goroutines, except where
// a method names its goroutine. docs/threads.md lists the goroutines.
package backup
