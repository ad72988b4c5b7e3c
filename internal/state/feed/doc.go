// Package feed has the settings and formats of change feeds: the stored row with the changes
// of one request in one key group, and the cursor of a reader. docs/formats/change-feed.md
// describes the bytes.
//
// It must not know stores, Raft or clocks. Clients use it too.
//
// Invariants:
//
//	FD1  A row is written in the engine batch of its request, and is the same on every replica.
//	FD2  The rows of a key group ascend by shard sequence, which never goes back in a split or merge.
//	FD3  A reader gets every row after its position, or an error. The floor tells which are gone.
package feed
