// Package system runs a node's replica of the system group, which holds the
// cluster's metadata and the non-keyed state. It restores the map at start,
// forwards proposals and reads to the leader, and keeps the clock of the leases.
//
// It must not know the node or its shards. The node reaches it through Options.
//
// Concurrency: a System is safe for use by many goroutines.
//
// Invariants: CL9 of package cluster.
package system
