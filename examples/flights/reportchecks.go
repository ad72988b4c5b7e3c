package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// checkReportFolders fails if a report could not be written after the count.
func (o *options) checkReportFolders() error {
	for _, out := range []struct{ flag, path string }{{"--report", o.report}, {"--days", o.days}} {
		if out.path == "" || out.path == "-" {
			continue
		}
		folder := filepath.Dir(out.path)
		probe, err := os.CreateTemp(folder, ".flights.*")
		if err != nil {
			return fmt.Errorf("%s: cannot write in %q; create that folder or choose another: %w", out.flag, folder, err)
		}
		_ = probe.Close()
		_ = os.Remove(probe.Name())
	}
	return nil
}

// warnIfEmpty explains a report without lines in a run that counted nothing itself.
func warnIfEmpty(stderr io.Writer, o *options, lines int, err error) {
	if err == nil && lines == 0 && o.input == "" {
		_, _ = fmt.Fprintf(stderr, "flights: keyspace %q holds no flights; check --keyspace, or count with --input\n",
			o.keyspace)
	}
}
