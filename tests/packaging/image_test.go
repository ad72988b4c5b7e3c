//go:build packages && live

package packaging

import (
	"debug/buildinfo"
	"flag"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/tests/procs"
)

var cold = flag.Bool("cold", false, "build the image without the last run's RocksDB and this machine's Go caches")

// baseImages makes stand-ins for the official images and returns the build arguments that use them.
func baseImages(t *testing.T) []string {
	t.Helper()
	const path = "ENV PATH=/usr/local/go/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	args := []string{"--build-arg=BASE_IMAGE=localhost/base", "--build-arg=GO_IMAGE=localhost/golang"}
	mount := func(from, to string) { args = append(args, "--volume="+from+":"+to) }
	goEnv := func(name string) string { return line(t, "go", "env", name) }
	mount(goEnv("GOROOT"), "/usr/local/go:ro")

	// Go fetches modules as it does on this machine: from the same proxy, trusting the same CAs.
	extra := t.TempDir()
	run(t, "install", "-D", "/etc/ssl/certs/ca-certificates.crt", extra+"/etc/ssl/certs/host.pem")
	if !*cold {
		// The image's compiler cannot link the RocksDB that this machine's newer one has built.
		rocksdb := line(t, "realpath", "--canonicalize-missing", "../../.deps/rocksdb-image")
		check(t, os.MkdirAll(rocksdb, 0o755))
		mount(rocksdb, "/src/.deps/rocksdb-release")
		mount(goEnv("GOCACHE"), "/root/.cache/go-build")
		mount(goEnv("GOMODCACHE"), "/root/go/pkg/mod")
	}
	run(t, "bash", "-eo", "pipefail", "-c", `tar -c -C "$1" . | podman import --change "$4" - localhost/base
		find "$3" ! -type d -printf '%P\n' | tar -c -C "$2" . -C "$3" -T - |
			podman import --change "$4" --change "$5" - localhost/golang`,
		"bash", debianTree(t, "base"), debianTree(t, "golang"), extra, path, "ENV GOPROXY="+goEnv("GOPROXY"))
	return args
}

// buildImage builds the image that the compose file names.
func buildImage(t *testing.T, clone string) {
	t.Helper()
	args := append([]string{"build", "--pull-never", "--network=host", "--file=deploy/Dockerfile"}, baseImages(t)...)
	idFile := t.TempDir() + "/id"
	imageID := func(option string) string {
		cmd := exec.Command("podman", slices.Concat(args, []string{option, "--iidfile=" + idFile, "."})...)
		cmd.Dir, cmd.Stdout, cmd.Stderr = clone, os.Stdout, os.Stderr
		check(t, procs.Run(cmd))
		return read(t, idFile)
	}
	rocksdb := imageID("--target=rocksdb")
	imageID("--tag=keelstate:local")
	run(t, "env", "-C", clone, "sh", "-c", "echo | tee -a Makefile go.mod cmd/node/main.go")
	equal(t, "RocksDB's layer after a change of the source", imageID("--target=rocksdb"), rocksdb)
}

// checkReleaseBuild examines the program that a process runs.
func checkReleaseBuild(t *testing.T, pid string) {
	t.Helper()
	if maps := read(t, "/proc/"+pid+"/maps"); strings.Contains(maps, "librocksdb") {
		t.Errorf("the node has loaded a shared RocksDB:\n%s", maps)
	}
	// The switch that removes RocksDB's assertions also removes its sync points.
	const syncPoint = "DBImpl::BackgroundCompaction:Start"
	if !strings.Contains(read(t, line(t, "g++", "-print-file-name=librocksdb.so")), syncPoint) {
		t.Errorf("Debian's RocksDB lacks %q too; choose another sign of assertions", syncPoint)
	}
	program := read(t, "/proc/"+pid+"/exe")
	if !strings.Contains(program, "RocksDB version: ") || strings.Contains(program, syncPoint) {
		t.Error("the node does not contain a RocksDB without assertions")
	}
	info, err := buildinfo.Read(strings.NewReader(program))
	check(t, err)
	contains(t, info.String(), "-pgo=node.pgo", "-trimpath=true")
}
