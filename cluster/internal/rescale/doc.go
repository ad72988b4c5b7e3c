// Package rescale plans and steps the operations that change the nodes and the shard map.
//
// Everything here is a function of its arguments. The system group's leader asks Requests
// what to send, gives the replies to Decide, and proposes the transaction. Every request
// is idempotent and all progress is in the metadata, so any leader can resume at any step.
//
// It must not know clocks, I/O or Raft.
//
// Concurrency: there is no shared state and no goroutine.
//
// Invariants:
//
//	RS1  One operation changes a shard at a time, and none during a rollback.
//	RS2  No range changes while a checkpoint runs.
//	RS3  A merge attempt is absorbed or thawed, never both. It is absorbed only after
//	     every replica has stored the frozen right shard.
//	RS4  A replica leaves the shard map only after it has lost its vote, and loses its
//	     vote only after its successor votes, or, if it has none, while the voters that
//	     remain and answer are a quorum.
//	RS5  The plan for a balanced cluster is empty.
package rescale
