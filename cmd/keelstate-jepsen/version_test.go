package main

import (
	"strings"
	"testing"

	"github.com/keelstate/keelstate/internal/buildinfo"
)

func TestVersionFlag(t *testing.T) {
	var out strings.Builder
	code := run(t.Context(), []string{"--version"}, environment{stdout: &out, stderr: &out})
	if want := "keelstate-jepsen version " + buildinfo.Version() + "\n"; code != exitDone || out.String() != want {
		t.Errorf("exit %d, %q", code, &out)
	}
}
