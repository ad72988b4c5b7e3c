// Package buildinfo reports the version of the running binary.
//
// It must not know: any other package of this module.
//
// Concurrency: it has no state.
package buildinfo
