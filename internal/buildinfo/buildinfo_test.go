package buildinfo

import (
	"runtime/debug"
	"testing"
)

func TestVersion(t *testing.T) {
	for recorded, want := range map[string]string{
		"":             "v1.2.3+devel",
		"(devel)":      "v1.2.3+devel",
		"v1.2.3":       "v1.2.3",
		"v1.2.3+dirty": "v1.2.3+dirty",

		"v0.0.0-20270101120000-0123456789ab":         "v1.2.3+git20270101120000.0123456789ab",
		"v1.2.4-0.20270101120000-0123456789ab+dirty": "v1.2.3+git20270101120000.0123456789ab.dirty",
	} {
		if got := versionOf("v1.2.3", &debug.BuildInfo{Main: debug.Module{Version: recorded}}); got != want {
			t.Errorf("recorded %q: got %q, want %q", recorded, got, want)
		}
	}
	if got := versionOf("v1.2.3", nil); got != "v1.2.3+devel" {
		t.Errorf("without build information: got %q", got)
	}
}
