// Package owner has the rules by which a worker owns a key group of a job, and the formats of
// the stored record and of source offsets. docs/formats/ownership.md describes the bytes.
//
// It must not know stores, Raft or clocks. Clients use it too.
//
// Invariants:
//
//	OW1  Within an incarnation, a key group's token only rises, and each token has one worker.
//	OW2  A write is admitted only for the record's worker, token and incarnation, at its step.
//	OW3  Acquiring keeps the position, and repeating it changes nothing.
//	OW4  A key group's offset rises only while it is in the partition's scope, so a wrong scope loses nothing.
//	OW5  The watermark passes no key group without a partition, and no partition that is not idle.
//	OW6  A span is narrowed only after the spans above it say what it said. So the highest offset among the
//	     spans that cover a key group is the group's, and one worker at a time can raise it.
package owner
