package main

import (
	"bytes"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

func TestEndpointsOfTwoClustersChangeNeither(t *testing.T) {
	t.Parallel()
	var endpoints, before []string
	status := func(endpoint string) string {
		_, stdout, _ := keelctl(endpoint, "state", "list", "-o", "json")
		return stdout
	}
	for range 2 {
		endpoint := cluster.New(t, cluster.Options{Nodes: 1}).Endpoints()[0]
		if code, _, stderr := keelctl(endpoint, "state", "declare", "k", "gone", "--kind", "value"); code != exitDone {
			t.Fatal(stderr)
		}
		endpoints, before = append(endpoints, endpoint), append(before, status(endpoint))
	}
	all := slices.Clone(lines)
	for _, line := range []string{
		"node add n4=n4:7000", "node replace n1 --yes", "node drain n1", "node remove n1 --yes",
		"node rejoin n1 --yes", "shard split 1", "shard merge 1 2", "shard move 1 --to n2", "cluster rebalance",
		"cluster set-replication 1", "cluster recover --lost n2 --yes", "operation abort 1", "checkpoint cancel 1",
		"checkpoint rollback --abort", "job drop billing --yes", "job forget k j p --yes",
		"job reset k j p --offset 0 --yes"} {
		all = append(all, strings.Fields(line))
	}
	root, tried := (&app{}).command(), map[string]bool{}
	for _, line := range all {
		leaf, _, err := root.Find(line)
		if err != nil {
			t.Fatal(err)
		}
		tried[leaf.CommandPath()] = true
		if readsOnly(line) && line[0] != "list" ||
			slices.Contains(strings.Fields("due get hash status verify"), leaf.Name()) {
			continue
		}
		code, _, stderr := keelctl(strings.Join(endpoints, ","), line...)
		if code != exitRefused || !strings.Contains(stderr, endpoints[0]) || !strings.Contains(stderr, endpoints[1]) {
			t.Errorf("%q: exit %d, %s", line, code, stderr)
		}
	}
	for _, leaf := range leaves(root) {
		if !tried[leaf.CommandPath()] && !onlyReads(leaf) && leaf.Parent().Name() != "certs" {
			t.Errorf("%s was not tried", leaf.CommandPath())
		}
	}
	for i, endpoint := range endpoints {
		if after := status(endpoint); after != before[i] {
			t.Errorf("%s had %s and has %s", endpoint, before[i], after)
		}
	}
	code, stdout, stderr := keelctl(strings.Join(endpoints, ","), "state", "list")
	if code != exitDone || !strings.Contains(stdout, "gone") || !strings.Contains(stderr, "different clusters") {
		t.Errorf("a read: exit %d, %s%s", code, stdout, stderr)
	}
}

func TestEndpointsWithoutAnAnswerOrAClusterAreNoSecondCluster(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 3})
	empty := cluster.New(t, cluster.Options{Nodes: 1, Unfounded: true})
	c.Stop(2)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = silent.Close() }()
	endpoints := slices.Concat(c.Endpoints(), c.Endpoints()[:1], empty.Endpoints(), []string{silent.Addr().String()})
	var stderr bytes.Buffer
	args := []string{"state", "declare", "k", "v", "--kind=value", "--timeout=1m",
		"--endpoints", strings.Join(endpoints, ", ")}
	if code := run(t.Context(), args, environment{stdout: new(bytes.Buffer), stderr: &stderr}); code != exitDone ||
		strings.Contains(stderr.String(), "warning") {
		t.Errorf("exit %d, %s", code, &stderr)
	}
}

func TestFlagsAndVariablesWithoutEffectAreNamed(t *testing.T) {
	var stderr bytes.Buffer
	code := run(t.Context(), strings.Fields("config explain --timeout 1s --timeout 2s --endpoints a:1 --endpoints b:1"),
		environment{stdout: new(bytes.Buffer), stderr: &stderr, environ: []string{"KEELSTATE_ENDPOINT=c:1"}})
	const want = "warning: --timeout is given more than once, and only the last counts\n" +
		"warning: the environment variable KEELSTATE_ENDPOINT is ignored; did you mean KEELSTATE_ENDPOINTS?\n"
	if code != exitDone || stderr.String() != want {
		t.Errorf("exit %d, %s", code, &stderr)
	}
}
