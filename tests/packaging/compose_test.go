//go:build packages && live

package packaging

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/tests/procs"
)

const published = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403"

func TestKillContainers(t *testing.T) {
	if os.Getenv("KEELSTATE_SANDBOX") == "" {
		t.Fatal("this test needs a Podman of its own; run make test-containers")
	}
	p := &project{clone: t.TempDir(), override: t.TempDir() + "/override.yaml", prefix: t.TempDir()}
	run(t, "git", "clone", "-q", "../..", p.clone)
	check(t, os.WriteFile(p.override, []byte("services: {}\n"), 0o644))
	step(t, "the image builds", func(t *testing.T) { buildImage(t, p.clone) })
	run(t, "cp", "-R", line(t, "podman", "image", "mount", "keelstate:local")+"/usr/local/.", p.prefix)
	startPodman(t)
	defer logContainersIfFailed(t)

	step(t, "the release build runs without root", func(t *testing.T) {
		p.up(t)
		checkReleaseBuild(t, nodePID(t, "n1"))
		contains(t, read(t, "/proc/"+nodePID(t, "n1")+"/status"), "Uid:\t7401\t")
	})
	step(t, "flights run inside", func(t *testing.T) {
		p.checkReport(t, p.compose(t, "run", "--rm", "--entrypoint=flights", "keelctl",
			flightsInput("/usr/local"), "--keyspace=inside", "--report=-"))
		p.keelctl(t, "checkpoint", "create")
	})
	step(t, "flights run on the host through one port", func(t *testing.T) {
		p.checkReport(t, onHost(t, p.flights("127.0.0.1:7401", "host", flightsInput(p.prefix))...))
		for _, port := range []string{"7431", "7432", "7433"} {
			contains(t, onHost(t, "curl", "-fsS", "http://127.0.0.1:"+port+"/metrics"), "keelstate_build_info")
		}
	})
	step(t, "a job outlasts a killed container", p.killContainer)
	step(t, "a killed node restarts", func(t *testing.T) {
		run(t, "kill", "-KILL", nodePID(t, "n2"))
		eventually(t, "n2 runs again", func() bool {
			return inspect(t, "n2", "{{.RestartCount}} {{.State.Running}}") == "1 true"
		})
		p.awaitHealthy(t)
		p.readBack(t)
	})
	step(t, "one node gets a new address", p.moveNode)
	step(t, "all nodes swap addresses", p.swapAddresses)
	step(t, "a load exceeds the memory limit", p.exceedMemory)
	step(t, "the nodes stop in time", func(t *testing.T) {
		p.compose(t, "stop")
		for _, service := range services {
			equal(t, "the exit code of "+service, inspect(t, service, "{{.State.ExitCode}}"), "0")
		}
		p.compose(t, "down", "--volumes")
		equal(t, "the list of volumes", onHost(t, "podman", "volume", "list", "--quiet"), "")
	})
}

func (p *project) flights(endpoints, keyspace string, args ...string) []string {
	return append([]string{p.prefix + "/bin/flights", "--endpoints=" + endpoints, "--keyspace=" + keyspace,
		"--report=-"}, args...)
}

func (p *project) checkReport(t *testing.T, report string) {
	t.Helper()
	equal(t, "the report", report+"\n", read(t, p.prefix+"/share/keelstate/flights/flights-20k-expected.csv"))
}

// readBack checks the three jobs' results and the checkpoint.
func (p *project) readBack(t *testing.T) {
	t.Helper()
	for _, keyspace := range []string{"inside", "host", "killed"} {
		p.checkReport(t, onHost(t, p.flights(published, keyspace)...))
	}
	p.keelctl(t, "checkpoint", "verify", "1")
}

// killContainer holds back the second half of the job's input until the container is dead.
func (p *project) killContainer(t *testing.T) {
	rows := read(t, p.prefix+"/share/keelstate/flights/flights-20k.csv")
	acks, log := t.TempDir()+"/acks", t.TempDir()+"/flights.log"
	cmd := hostCommand(t, p.flights(published, "killed", "--input=-", "--rate=2000", "--acks="+acks)...)
	input, err := cmd.StdinPipe()
	check(t, err)
	job, err := procs.StartLogged(cmd, log)
	check(t, err)
	// A write fails only if the job has, which Wait reports.
	_, _ = input.Write([]byte(rows[:len(rows)/2]))
	eventually(t, "the job has written", func() bool {
		text, _ := os.ReadFile(acks)
		return len(text) > 0 || !job.Running()
	})
	p.compose(t, "kill", "n1")
	_, _ = input.Write([]byte(rows[len(rows)/2:]))
	_ = input.Close()
	if err := job.Wait(); err != nil {
		t.Fatalf("flights: %v\n%s", err, read(t, log))
	}
	equal(t, "the state of n1", inspect(t, "n1", "{{.State.Running}} {{.State.ExitCode}}"), "false 137")
	p.readBack(t)
	p.up(t)
}

// moveNode kills the node first, so that the others have not seen it leave its old address.
func (p *project) moveNode(t *testing.T) {
	old, others := addressOf(t, "n3"), nodePID(t, "n1")+" "+nodePID(t, "n2")
	p.compose(t, "kill", "n3")
	p.compose(t, "rm", "--stop", "--force", "n3")
	p.up(t)
	if addressOf(t, "n3") == old {
		t.Fatalf("n3 has %s again", old)
	}
	equal(t, "the other nodes' processes", nodePID(t, "n1")+" "+nodePID(t, "n2"), others)
	p.checkReport(t, onHost(t, p.flights("127.0.0.1:7403", "moved", flightsInput(p.prefix))...))
	p.readBack(t)
	p.awaitHealthy(t)
}

// swapAddresses gives each node the former address of another, so a remembered address leads to the wrong node.
func (p *project) swapAddresses(t *testing.T) {
	next := []string{addressOf(t, "n2"), addressOf(t, "n3"), addressOf(t, "n1")}
	subnet := onHost(t, "podman", "network", "inspect", "--format={{range .Subnets}}{{.Subnet}}{{end}}",
		"keelstate_default")
	p.compose(t, "down")
	p.overrideNodes(t, "networks: {default: {ipam: {config: [{subnet: "+subnet+"}]}}}",
		func(i int) string { return "networks: {default: {ipv4_address: " + next[i] + "}}" })
	p.up(t)
	for i, service := range services {
		equal(t, "the address of "+service, addressOf(t, service), next[i])
	}
	p.checkReport(t, onHost(t, p.flights(published, "swapped", flightsInput(p.prefix))...))
	p.readBack(t)
}

// exceedMemory gives the nodes a budget above their containers' limit, and twice the limit in values.
func (p *project) exceedMemory(t *testing.T) {
	const limit = 512 << 20
	p.compose(t, "down")
	p.overrideNodes(t, "", func(int) string {
		return fmt.Sprintf("mem_limit: %d, memswap_limit: %[1]d, environment: {KEELSTATE_MEMORY: 4GiB}", limit)
	})
	p.up(t)
	written, exported := t.TempDir()+"/written.csv", t.TempDir()+"/exported.csv"
	writeRandomRows(t, written, 2*limit)
	keelctl := p.prefix + "/bin/keelctl"
	onHost(t, keelctl, "--endpoints="+published, "import", written, "load", "values", "--kind=value")
	onHost(t, keelctl, "--endpoints="+published, "export", "load", "values", "--verbatim", "--file="+exported)
	run(t, "bash", "-ec", `export LC_ALL=C; for f; do sort -o "$f" "$f"; done; cmp "$@"`, "bash", written, exported)
	p.awaitHealthy(t)
	p.readBack(t)
	for _, service := range services {
		// Each pair of commands is for version 1 and version 2 of cgroups.
		cgroup := func(v1, v2 string) string {
			return p.compose(t, "exec", service, "sh", "-c",
				"cd /sys/fs/cgroup; if cd memory; then "+v1+"; else "+v2+"; fi")
		}
		equal(t, "the restart count of "+service, inspect(t, service, "{{.RestartCount}}"), "0")
		equal(t, "the limit of "+service, cgroup("cat memory.limit_in_bytes", "cat memory.max"), strconv.Itoa(limit))
		equal(t, "the kill count of "+service,
			cgroup("grep -w oom_kill memory.oom_control", "grep -w oom_kill memory.events"), "oom_kill 0")
		peak, err := strconv.Atoi(cgroup("cat memory.max_usage_in_bytes", "cat memory.peak"))
		if err != nil || peak < limit {
			t.Errorf("%s never reached its limit: the peak with the page cache is %d, %v", service, peak, err)
		}
		t.Log(service, strings.Fields(line(t, "grep", "VmHWM", "/proc/"+nodePID(t, service)+"/status")))
	}
}

// writeRandomRows writes at least size bytes of values, in the CSV that keelctl exports.
func writeRandomRows(t *testing.T, path string, size int) {
	t.Helper()
	f, err := os.Create(path)
	check(t, err)
	defer f.Close()
	w, random, value := bufio.NewWriter(f), rand.NewChaCha8([32]byte{}), make([]byte, 3<<10)
	fmt.Fprintln(w, "key,namespace,value")
	for key := 0; key*base64.StdEncoding.EncodedLen(len(value)) < size; key++ {
		_, _ = random.Read(value) // never fails
		fmt.Fprintf(w, "k%d,,%s\n", key, base64.StdEncoding.EncodeToString(value))
	}
	check(t, w.Flush())
}
