package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

func TestPackagedConfigIsValidAndLocal(t *testing.T) {
	const packaged = "../../deploy/systemd/node.yaml"
	load := func(path string) *config {
		return composeNode(t, path, composeService{Command: []string{"--config", path}})
	}
	c := load(packaged)
	if exposed := beyondLoopback(c.grpcAddr, c.raftAddr, c.gossipAddr, c.httpAddr); len(exposed) > 0 {
		t.Errorf("a new installation listens on %v", exposed)
	}

	text, err := os.ReadFile(packaged)
	if err != nil {
		t.Fatal(err)
	}
	uncommented := filepath.Join(t.TempDir(), "node.yaml")
	if err := os.WriteFile(uncommented, regexp.MustCompile(`(?m)^#(\w)`).ReplaceAll(text, []byte("$1")), 0o600); err != nil {
		t.Fatal(err)
	}
	if c := load(uncommented); len(c.join) != 3 || c.certsDir == "" {
		t.Errorf("the examples give join %v and certs-dir %q", c.join, c.certsDir)
	}
}
