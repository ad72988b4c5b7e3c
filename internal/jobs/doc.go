// Package jobs shows a cluster's jobs to operators and cleans up after them: Flink jobs, with their
// resume points (docs/resume-points.md), and jobs with ownership. Nothing registers a job. Each
// shard's leader takes a census of its marks, branches and owners, and one node adds them up.
//
// It must not know Raft, gRPC or a concrete engine.
//
// Concurrency: a Manager is safe for concurrent use. Run acts only on the system group's leader.
//
// Invariants:
//
//	JB1  Nothing is released unless the survey covers every key group once, in one incarnation.
//	JB2  A shard releases only the marks that the survey has seen, and only in that incarnation.
//	JB3  A point's record goes before its pins, so a listed point never loses a pin to this package.
//	JB4  Time counts towards an expiry only while a leader watches, by its monotonic clock.
//	JB5  A node remembers traffic and restarts by its monotonic clock, so a wrong wall clock leaves no trace.
package jobs
