// Package health concludes from the metadata and the nodes' answers what an operator should
// see: the problems that make a cluster unhealthy, and warnings, each with its remedy.
//
// It asks nobody and reads no clock: a Diagnosis is a function of its Survey.
//
// Concurrency: a Survey is not changed after it is made.
package health
