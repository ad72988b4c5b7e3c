package main

import (
	"fmt"
	"os"
)

// checkOverwrite refuses an output that is one of the input files, under any name.
func (o *options) checkOverwrite() error {
	for _, out := range []struct{ flag, path string }{{"--report", o.report}, {"--days", o.days}, {"--acks", o.acks}} {
		for _, in := range []string{o.input, o.airports} {
			if in != "-" && out.path != "-" && sameRegularFile(in, out.path) {
				return fmt.Errorf("%s: writing %q would destroy the input %q; choose another file", out.flag, out.path, in)
			}
		}
	}
	return nil
}

func sameRegularFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && first.Mode().IsRegular() && os.SameFile(first, second)
}
