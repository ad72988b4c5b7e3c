// Package proposer batches the admitted writes of one shard into Raft entries, and
// answers each write with its result. Waves paces the shards of a node together.
//
// It must not know the node, the replica or the metadata.
//
// Concurrency: Proposer is safe for use by many goroutines. It owns two, which Close
// waits for.
package proposer
