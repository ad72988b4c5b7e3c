package main

import (
	"os"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/internal/buildinfo"
)

func TestVersionAndMalformedEndpoint(t *testing.T) {
	getenv := func(string) string { return "http://127.0.0.1:0" }
	var out strings.Builder
	if code := run(t.Context(), []string{"--version"}, getenv, &out, os.Stderr); code != 0 || out.String() != "flights version "+buildinfo.Version()+"\n" {
		t.Errorf("--version: exit %d, %q", code, &out)
	}
	if code := run(t.Context(), []string{"--report", "-"}, getenv, &out, os.Stderr); code != exitUsage {
		t.Errorf("malformed endpoint: exit %d", code)
	}
}
