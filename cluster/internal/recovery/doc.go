// Package recovery continues a cluster after nodes were lost for good, also if they were the
// majority of some groups (docs/recovery.md). It surveys the survivors, plans from what their
// disks hold, and commits the plan as one transaction. Everything after that follows from
// the metadata, so it resumes after any crash.
//
// It must not know package cluster or a storage engine.
//
// Concurrency: a Manager is safe for many goroutines and coordinates one request at a time.
//
// Invariants:
//
//	RC1  A shard keeps its Raft group only if a survivor can be elected in it and it has the
//	     newest copy of exactly its key groups. It then loses no write.
//	RC2  Every other key group continues from its newest copy, whatever the shard map says.
//	RC3  The system group is taken over only if no survivor can be elected in it, and by the
//	     survivor with the newest log.
//	RC4  Groups that are replaced commit nothing after the survey that the plan is made from,
//	     even if a survivor restarts.
//	RC5  No node deletes a former shard's files before the recovery has ended.
package recovery
