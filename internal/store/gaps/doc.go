// Package gaps keeps scans from walking over deleted rows again and again. An LSM tree
// holds a tombstone for each deletion until it is compacted, so reading the head of a queue
// costs as much as all that was ever removed from it.
//
// A gap is a key range that is known to hold no key. Scans find gaps and later scans jump
// over them. Writes cut them. Gaps are hints in memory: losing one costs time only.
//
// It must not know Raft, the state layouts or any implementation of the engine.
//
// Concurrency: one writer and any number of readers. Index.mu is a leaf lock. Readers use
// immutable copies of the gaps.
//
// Invariants:
//
//	GP1  The published gaps are empty in the store, both before and after the batch that
//	     is being written. So a batch cuts them before it is written.
//	GP2  A view uses the gaps that were published when it was opened, and only if no
//	     batch began meanwhile.
//	GP3  What a scan found empty is published only after every key that its view may have
//	     missed was cut out of it.
package gaps
