// Package handover passes a shard's files to its successor in a split or merge.
//
// It must not know Raft, the network or the cluster's metadata.
//
// Concurrency: a Merger is safe for concurrent use. Its owner calls Run on a goroutine.
//
// Invariants:
//
//	HO1  A kept checkpoint is whole or absent, and is never opened in place.
package handover
