package main

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// certsCommands creates a CA, node n1 and client app, and returns each command's JSON.
func certsCommands(t *testing.T, dir string) map[string]string {
	t.Helper()
	printed := map[string]string{}
	for _, line := range []string{"certs init", "certs node n1", "certs client app --write a --read b,c", "certs revoke --serial 0a:1b"} {
		args := strings.Fields(line)
		code, stdout, stderr := keelctl("", append(args, "--certs-dir", dir, "-o", "json")...)
		if code != exitDone {
			t.Fatalf("%s: exit %d: %s", line, code, stderr)
		}
		printed["keelctl certs "+args[1]] = stdout
	}
	return printed
}

func TestCertsCommands(t *testing.T) {
	t.Chdir(t.TempDir())
	certsCommands(t, "certs")
	plaintext := cluster.New(t, cluster.Options{Nodes: 1}).Endpoints()[0]
	for _, tc := range []struct {
		line string
		code int
		want string
	}{
		{"certs init", exitRefused, "never replaced"},
		{"certs node n1", exitRefused, "--overwrite"},
		{"certs node n1 --overwrite --hosts a.example,10.0.0.1", exitDone, "a.example"},
		{"certs node n1 --overwrite -o jsonl", exitDone, `"hosts":["a.example","10.0.0.1"]`},
		{"certs node new --overwrite", exitDone, "localhost"},
		{"certs node n2 --hosts a.example:7401", exitUsage, "--hosts"},
		{"certs node n2 --hosts a.example,", exitUsage, "--hosts"},
		{"certs node ..", exitUsage, "not a valid name"},
		{"certs node n2 --certs-dir none", exitFailed, "keelctl certs init"},
		{"certs node n2 --out certs --overwrite", exitUsage, "holds a CA"},
		{"certs client x", exitUsage, "--admin"},
		{"certs client x --read *", exitUsage, "wildcards"},
		{"certs client x --admin --valid-for 0d", exitUsage, "--valid-for"},
		{"certs client ann --console", exitDone, "console"},
		{"certs revoke ann", exitDone, "every node"},
		{"certs revoke anne", exitDone, "check the spelling"},
		{"certs client ann --console --overwrite", exitFailed, "is revoked"},
		{"certs revoke", exitUsage, "either NAME or --serial"},
		{"certs revoke --serial xyz", exitUsage, "hexadecimal"},
		{"certs revoke ann --certs-dir none", exitUsage, "CA's directory"},
		{"certs revoke ann --certs-dir certs/app", exitUsage, "belongs to a node or client"},
		{"state list --certs-dir certs", exitPermission, "keelctl certs client"},
		{"state list --certs-dir certs/app --timeout 1m", exitPermission, "does not use TLS"},
	} {
		code, stdout, stderr := keelctl(plaintext, strings.Fields(tc.line)...)
		if code != tc.code || !strings.Contains(stdout+stderr, tc.want) {
			t.Errorf("%s: exit %d, want %d and %q: %s%s", tc.line, code, tc.code, tc.want, stdout, stderr)
		}
	}
	for _, key := range []string{"ca.key", "gossip.key", "n1/tls.key", "n1/gossip.key", "app/tls.key"} {
		if info, err := os.Stat(filepath.Join("certs", key)); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s is not private: %v", key, err)
		}
	}
	if files, err := os.ReadDir("certs/app"); err != nil || len(files) != 3 {
		t.Errorf("a client got %v, %v", files, err)
	}
}

// Commands that wait or retry must not hide a certificate problem behind their timeout.
func TestEveryCommandReportsCertificateProblems(t *testing.T) {
	dir := t.TempDir()
	certsCommands(t, dir)
	plaintext := cluster.New(t, cluster.Options{Nodes: 1}).Endpoints()[0]
	var commands sync.WaitGroup // each waits a second for its error
	defer commands.Wait()
	slots := make(chan struct{}, 8)
	for _, line := range append([][]string{{"cluster", "status", "--exit-when-healthy"}}, lines...) {
		if line[0] == "version" || line[0] == "config" {
			continue
		}
		slots <- struct{}{}
		commands.Go(func() {
			defer func() { <-slots }()
			args := append([]string{"--certs-dir", filepath.Join(dir, "app")}, line...)
			if code, _, stderr := keelctl(plaintext, args...); code != exitPermission {
				t.Errorf("%q: exit %d: %s", line, code, stderr)
			}
		})
	}
}
