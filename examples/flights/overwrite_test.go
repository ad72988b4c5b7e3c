package main

import (
	"os"
	"strings"
	"testing"
)

func TestOutputsMayNotBeInputs(t *testing.T) {
	file := tempCSV(t, "kept")
	link := file + ".link"
	if err := os.Symlink(file, link); err != nil {
		t.Fatal(err)
	}
	for _, o := range []options{{input: file, report: file}, {airports: file, days: link}, {input: link, acks: file}} {
		if err := o.validate(nil); err == nil || !strings.Contains(err.Error(), "would destroy the input") {
			t.Errorf("%+v: %v", o, err)
		}
	}
}
