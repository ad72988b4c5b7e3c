// Package csvio reads CSV as people and spreadsheets save it, as a stream, and
// writes cells that a spreadsheet does not run as formulas. Ambiguous input is
// refused with its line and the cause.
//
// It must not know: what the columns mean, or any other package of this module.
//
// Concurrency: a Reader belongs to one goroutine.
package csvio
