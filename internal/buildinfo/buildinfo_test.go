package buildinfo

import (
	"runtime/debug"
	"testing"
)

func TestVersion(t *testing.T) {
	for recorded, want := range map[string]string{"": "devel", "(devel)": "devel", "v1.2.3+dirty": "v1.2.3+dirty"} {
		if got := versionOf(&debug.BuildInfo{Main: debug.Module{Version: recorded}}); got != want {
			t.Errorf("recorded %q: got %q, want %q", recorded, got, want)
		}
	}
	if got := versionOf(nil); got != "devel" {
		t.Errorf("without build information: got %q", got)
	}
}
