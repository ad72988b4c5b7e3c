package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/buildinfo"
)

// TestKillComposeNodesInTurn runs the nodes of deploy/compose.yaml, with localhost
// for every host and with local ports and directories, and restarts them in turn.
func TestKillComposeNodesInTurn(t *testing.T) {
	names := []string{"n1", "n2", "n3"}
	addrs := map[string]string{}
	addr := func(node, kind string) string {
		if addrs[node+kind] == "" {
			addrs[node+kind] = strings.Replace(freeAddr(t), "127.0.0.1", "localhost", 1)
		}
		return addrs[node+kind]
	}
	var nodes []*program
	spec, store := &keelstatepb.InitClusterRequest{Shards: 3}, t.TempDir()
	for _, name := range names {
		service := readCompose(t).Services[name]
		args := slices.Clone(service.Command)
		args[slices.Index(args, "--advertise-host")+1] = "localhost"
		c := composeNode(t, name, service)
		for i, seed := range c.join {
			c.join[i] = addr(strings.Split(seed, ":")[0], "gossip")
		}
		args = append(args, "--join", strings.Join(c.join, ","), "--memory", c.values["memory"], "--data-dir", t.TempDir(), "--object-store", "file://"+store)
		for _, kind := range []string{"grpc", "raft", "gossip", "http"} {
			args = append(args, "--"+kind+"-addr", addr(name, kind))
		}
		nodes = append(nodes, launch(t, t.TempDir(), args...))
		spec.Nodes = append(spec.Nodes, &keelstatepb.InitNode{Id: name, RaftAddress: addr(name, "raft")})
	}
	conn := dial(t, addr("n1", "grpc"))
	eventually(t, "the cluster is initialized and gossip sees all nodes", func() error {
		if _, err := keelstatepb.NewAdminClient(conn).InitCluster(testContext(t), spec); err != nil {
			return err
		}
		top, err := keelstatepb.NewClusterClient(conn).GetTopology(testContext(t), &keelstatepb.GetTopologyRequest{})
		for _, n := range top.GetNodes() {
			if !n.Alive {
				return fmt.Errorf("%s is not alive", n.Id)
			}
		}
		return err
	})
	for i, name := range names {
		waitReady(t, "http://"+addr(name, "http"))
		nodes[i].signal(syscall.SIGTERM)
		if code := nodes[i].code(); code != 0 {
			t.Fatalf("%s: exit code %d", name, code)
		}
		nodes = append(nodes, launch(t, t.TempDir(), nodes[i].cmd.Args[1:]...))
		waitReady(t, "http://"+addr(name, "http"))
	}
	for _, p := range nodes {
		for line := range strings.Lines(p.errText()) {
			if strings.Contains(line, "level=ERROR") {
				t.Errorf("a planned restart logged: %s", line)
			}
		}
	}
}

func TestKillOnlyByStopSignals(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	addr, web := freeAddr(t), freeAddr(t)
	cmd := exec.CommandContext(testContext(t), os.Args[0], "dev", "--grpc-addr", addr, "--http-addr", web, "--log-level", "debug")
	cmd.Env, cmd.Stdout, cmd.Stderr = []string{asMain + "=1", "TMPDIR=" + t.TempDir()}, w, w
	if err := errors.Join(r.Close(), cmd.Start(), w.Close()); err != nil {
		t.Fatal(err)
	}
	waitReady(t, "http://"+web)
	if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	useShard(t, addr, "served without a log")
	if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
		t.Fatal(err)
	}
}

func TestStuckLogReaderDoesNotBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		log := newLogger(&config{}, w)
		for range 3 * logBacklog >> 10 {
			log.Info(strings.Repeat("x", 1<<10))
		}
		read := make(chan []byte)
		go func() {
			all, _ := io.ReadAll(r)
			read <- all
		}()
		synctest.Wait()
		log.Info("again")
		_ = w.Close()
		if all := <-read; len(all) < logBacklog || len(all) > 2*logBacklog || !bytes.HasSuffix(all, []byte("again\n")) {
			t.Errorf("the reader got %d bytes, want the backlog and the last line", len(all))
		}
	})
}

func TestVersionFlag(t *testing.T) {
	if code, out, _ := here(nil, "--version"); code != 0 || out != "keelstate-node "+buildinfo.Version()+"\n" {
		t.Errorf("code %d, %q", code, out)
	}
}
