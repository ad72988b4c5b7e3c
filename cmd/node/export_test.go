package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/tests/s3server"
)

func TestExportNamesAMissingRaftLog(t *testing.T) {
	p, _ := startWithStore(t)
	noError(t, p.foundSelf(testContext(t), cluster.FoundSpec{Shards: 1, Replication: 1}))
	identity, err := os.ReadFile(filepath.Join(p.conf.dataDir, cluster.IdentityFile))
	noError(t, err)
	dir := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(dir, cluster.IdentityFile), identity, 0o600))
	for _, how := range []string{"missing", "empty"} {
		code, stdout, stderr := here(nil, "export", "--from", dir)
		if code != exitFailed || stdout != "" || strings.Contains(stderr, "rebuilt") || !strings.Contains(stderr, filepath.Join(dir, "raftlog")+" is missing") {
			t.Errorf("%s: exit %d: %s%s", how, code, stdout, stderr)
		}
		noError(t, os.MkdirAll(filepath.Join(dir, "raftlog"), 0o700))
	}
}

func TestExportErrorsHoldNoControlCharacters(t *testing.T) {
	code, _, stderr := here(nil, "export", "--from", filepath.Join(t.TempDir(), "\x1b[31m"))
	if code == 0 || !strings.Contains(stderr, `\x1b[31m`) || strings.Contains(stderr, "\x1b") {
		t.Errorf("exit %d: %q", code, stderr)
	}
}

func TestExportFromABucket(t *testing.T) {
	server, ctx := s3server.Run(t), testContext(t)
	t.Setenv("AWS_ACCESS_KEY_ID", s3server.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", s3server.SecretKey)
	store, endpoint := "s3://"+s3server.Bucket, "--object-store-endpoint=http://"+server.Endpoint
	p, _ := startWithStore(t, "--object-store", store, endpoint)
	noError(t, p.foundSelf(ctx, cluster.FoundSpec{Shards: 2, Replication: 1}))
	c, err := keel.Open(ctx, []string{p.grpcAddr()})
	noError(t, err)
	_, err = declareValue(t, c, "shop").Set(ctx, "ann", "tea")
	noError(t, err)
	noError(t, c.Close(ctx))
	uri, id := checkpoint(t, p.grpcAddr()).GetUri(), string(p.node.Identity().Cluster)
	const record = `{"key":"ann","value":"tea"}` + "\n" + `{"end":true}`
	for _, tc := range []struct {
		args string
		code int
		says string
	}{
		{"--from " + uri, 0, record},
		{"--from " + store + "/" + id + "/latest shop v", 0, record},
		{"--from " + id + "/1 --object-store " + store, 0, record},
		{"--from " + store + "/" + id + "/checkpoints/2", exitFailed, "missing or incomplete"},
		{"--from " + filepath.Join(t.TempDir(), "none"), exitFailed, "no such file"},
		{"--from " + uri + " --from " + uri, exitUsage, "only those can be combined"},
		{"--from " + p.conf.dataDir, exitFailed, "a node is running"},
		{"--from " + p.conf.dataDir + " --file " + p.conf.dataDir + "/out", exitUsage, "outside the source"},
		{"--from " + uri + " --file " + filepath.Join(t.TempDir(), "out.csv"), exitUsage, "only JSON Lines"},
		{"shop", exitUsage, "--from"},
	} {
		code, stdout, stderr := here(nil, append([]string{"export", endpoint}, strings.Fields(tc.args)...)...)
		if code != tc.code || !strings.Contains(stdout+stderr, tc.says) {
			t.Errorf("%s: exit %d, want %d and %q: %s%s", tc.args, code, tc.code, tc.says, stdout, stderr)
		}
	}
}

func TestSavedStateIsExportedAsPartial(t *testing.T) {
	exited := make(chan int, 1)
	exit = func(code int) { exited <- code }
	defer func() { exit = os.Exit }()
	p, log := startWithStore(t)
	ctx := testContext(t)
	noError(t, p.foundSelf(ctx, cluster.FoundSpec{Shards: 2, Replication: 1}))
	c, err := keel.Open(ctx, []string{p.grpcAddr()})
	noError(t, err)
	v, err := keel.DeclareValue(ctx, c.Keyspace("shop", keel.String.Type()), "v", keel.String)
	noError(t, err)
	for _, key := range strings.Split("abcdefgh", "") { // both shards have the state afterwards
		_, err = v.Set(ctx, key, "acknowledged")
		noError(t, err)
	}
	_, err = keel.NewBroadcast(c, "rates", keel.String, keel.String).Put(ctx, "eur", "broadcast too")
	noError(t, err)
	noError(t, c.Close(ctx))

	// A node that still has its lock takes the directory for moved, and saves nothing. It cannot take this one.
	noError(t, os.Symlink("absent/LOCK", filepath.Join(p.conf.dataDir, "link")))
	noError(t, os.Rename(filepath.Join(p.conf.dataDir, "link"), filepath.Join(p.conf.dataDir, "LOCK")))
	noError(t, os.Rename(p.conf.dataDir, p.conf.dataDir+".old"))
	noError(t, os.RemoveAll(p.conf.dataDir+".old"))
	var code int
	select {
	case code = <-exited:
	case <-ctx.Done():
	}
	saved, err := filepath.Glob(p.conf.dataDir + ".saved-*")
	if code != exitFatal || err != nil || len(saved) != 1 || log.has("--partial --from "+saved[0]) != nil {
		t.Fatalf("exit %d, saved %v: %v; %v", code, saved, err, log.has("--partial --from"))
	}
	code, stdout, stderr := here(nil, "export", "--partial", "--from", saved[0])
	if code != exitPartial || !strings.Contains(stdout, "acknowledged") || !strings.Contains(stdout, "broadcast too") {
		t.Errorf("exit %d: %s%s", code, stdout, stderr)
	}
}
