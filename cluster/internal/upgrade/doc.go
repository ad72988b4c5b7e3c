// Package upgrade raises the cluster version (docs/upgrades.md). It first locks older builds out
// of the members' data directories and then commits the version, so that no build opens a
// directory that holds what it cannot read (CL9).
//
// It must not know package cluster, shards or a storage engine.
//
// Concurrency: a Manager is safe for concurrent use, except that one goroutine calls Follow.
package upgrade
