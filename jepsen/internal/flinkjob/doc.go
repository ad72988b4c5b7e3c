// Package flinkjob runs the Flink job of flink/chaos as a workload of the chaos harness.
//
// The job computes from each record what its reads must return. This package starts a JVM for each episode, sends it
// commands, and judges the events that it appends to a file. It reaches the cluster only through keelctl, as the
// runbook in docs/resume-points.md does. The events are read while a call waits, so nothing here needs a lock.
//
// All episodes share one keyspace, and each continues the state of the one before. So does a new run on the same
// cluster.
package flinkjob
