// Package flinkfmt reads what the Flink backend leaves in branched state for operators: the labels
// of its branches and marks, and the records of resume points (docs/formats/resume-point.md).
//
// It must not know a store, the network or the clock.
package flinkfmt
