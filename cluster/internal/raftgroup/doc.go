// Package raftgroup runs one Raft group on a node's shared log and transport:
// leadership, linearizable reads, the leader's clock, membership changes and
// leadership transfers. The system group and the shard replicas embed a Group.
//
// It must not know the node or any state machine. They reach it through Options
// and Hooks.
//
// Concurrency: a Group is safe for use by many goroutines once Start has returned.
//
// Invariants: CL2, CL3, CL4 and CL7 of package cluster.
package raftgroup
