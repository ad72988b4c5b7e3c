//go:build packages && live

package packaging

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/tests/procs"
)

const podmanSocket = "/run/podman.sock"

var services = []string{"n1", "n2", "n3"}

// project is deploy/compose.yaml, run by Docker Compose on the Podman of build/podman-sandbox.sh.
type project struct {
	clone    string
	override string // a second compose file
	prefix   string // a copy of the image's /usr/local
}

// startPodman makes the host of the containers: a network namespace with no route to the outside.
func startPodman(t *testing.T) {
	t.Helper()
	// The host's resolver is an address of its own where nothing listens. Podman would replace a
	// loopback address with a public server.
	run(t, "sh", "-ec", `ip netns add host
		ip -n host link set lo up
		ip -n host address add 192.0.2.1/32 dev lo
		echo nameserver 192.0.2.1 >/run/resolv.conf
		mount --bind /run/resolv.conf /etc/resolv.conf`)
	log := t.TempDir() + "/podman.log"
	service, err := procs.StartLogged(
		inNetwork(t.Context(), "podman", "system", "service", "--time=0", "unix://"+podmanSocket), log)
	check(t, err)
	t.Cleanup(service.Kill)
	eventually(t, "Podman listens", func() bool {
		if !service.Running() {
			t.Fatalf("Podman exited: %s", read(t, log))
		}
		_, err := os.Stat(podmanSocket)
		return err == nil
	})
}

// inNetwork passes on none of the user's variables, which could name another engine or an object store.
func inNetwork(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", append([]string{"--net=/run/netns/host"}, args...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + scratch, "DOCKER_HOST=unix://" + podmanSocket}
	return cmd
}

func hostCommand(t *testing.T, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return inNetwork(ctx, args...)
}

func onHost(t *testing.T, args ...string) string {
	t.Helper()
	out, err := output(hostCommand(t, args...))
	check(t, err)
	return strings.TrimSpace(out)
}

func containerOf(service string) string { return "keelstate-" + service + "-1" }

func inspect(t *testing.T, service, format string) string {
	t.Helper()
	return onHost(t, "podman", "inspect", "--format="+format, containerOf(service))
}

func addressOf(t *testing.T, service string) string {
	t.Helper()
	return inspect(t, service, "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}")
}

// nodePID returns the only child of the container's init process.
func nodePID(t *testing.T, service string) string {
	t.Helper()
	return line(t, "pgrep", "--parent", inspect(t, service, "{{.State.Pid}}"))
}

func (p *project) composeArgs(args ...string) []string {
	return slices.Concat([]string{"../../.deps/bin/docker-compose",
		"--file=" + p.clone + "/deploy/compose.yaml", "--file=" + p.override}, args)
}

func (p *project) compose(t *testing.T, args ...string) string {
	t.Helper()
	return onHost(t, p.composeArgs(args...)...)
}

func (p *project) keelctl(t *testing.T, args ...string) string {
	t.Helper()
	return p.compose(t, append([]string{"run", "--rm", "keelctl"}, args...)...)
}

// overrideNodes adds YAML to each node's service, and rest to the top level, for containers made later.
func (p *project) overrideNodes(t *testing.T, rest string, node func(i int) string) {
	t.Helper()
	text := "services:\n"
	for i, service := range services {
		text += fmt.Sprintf("  %s: {%s}\n", service, node(i))
	}
	check(t, os.WriteFile(p.override, []byte(text+rest), 0o644))
}

// up starts all services and waits for a healthy cluster.
func (p *project) up(t *testing.T) {
	t.Helper()
	log := t.TempDir() + "/up.log"
	// On Podman 4.3, Compose would recreate containers that have not changed.
	args := p.composeArgs("up", "--detach", "--no-build", "--pull=never", "--no-recreate")
	up, err := procs.StartLogged(hostCommand(t, args...), log)
	check(t, err)
	// Podman leaves the timing of health checks to systemd, which the sandbox lacks. Compose reads the results.
	eventually(t, "Compose has started the services", func() bool {
		for _, service := range services {
			_ = procs.Run(hostCommand(t, "podman", "healthcheck", "run", containerOf(service)))
		}
		return !up.Running()
	})
	if err := up.Wait(); err != nil {
		t.Fatalf("compose up: %v\n%s", err, read(t, log))
	}
	equal(t, "the exit code of init", onHost(t, "podman", "wait", containerOf("init")), "0")
	p.awaitHealthy(t)
}

func (p *project) awaitHealthy(t *testing.T) {
	t.Helper()
	p.keelctl(t, "cluster", "status", "--wait=3m")
	for _, endpoint := range strings.Split(published, ",") {
		eventually(t, "the gossip of "+endpoint+" sees all nodes", func() bool {
			nodes := onHost(t, p.prefix+"/bin/keelctl", "--endpoints="+endpoint, "node", "list", "--output=json")
			return strings.Count(nodes, `"alive": true`) == len(services)
		})
	}
}

func logContainersIfFailed(t *testing.T) {
	if !t.Failed() {
		return
	}
	for _, service := range append([]string{"init"}, services...) {
		text, err := hostCommand(t, "podman", "logs", "--tail=40", containerOf(service)).CombinedOutput()
		t.Logf("the log of %s (%v):\n%s", service, err, text)
	}
}
