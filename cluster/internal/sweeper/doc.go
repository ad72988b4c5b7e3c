// Package sweeper is a shard leader's upkeep of branched state and change feeds. It closes the
// branches of ended sessions and incarnations, proposes sweeps, counts marks, and trims feeds.
// Apply decides everything again, or ignores a plan that is out of date, so a late sweeper costs only
// space. Waste is for every replica, and finds the states whose files to compact.
//
// It must not know Raft or the node.
//
// Concurrency: Round runs on one goroutine at a time. Census and Forget may be called on any.
package sweeper
