//go:build packages

package packaging

import (
	"debug/buildinfo"
	"debug/elf"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const unitFile = "/lib/systemd/system/keelstate.service"

var systemLibrary = regexp.MustCompile(`^(libc\.|libm\.|libresolv\.|ld-linux)`)

// checkTree checks the files under prefix, which are meant to run from finalPrefix.
func checkTree(t *testing.T, prefix, finalPrefix string) {
	t.Helper()
	share := prefix + "/share/"
	licensed := []string{"rocksdb", "snappy", "lz4", "zstd", "zlib", "go", "uplot"}
	for _, name := range []string{"keelstate-node", "keelctl", "keelstate-jepsen", "flights"} {
		program := prefix + "/bin/" + name
		f, err := elf.Open(program)
		check(t, err)
		libraries, err := f.ImportedLibraries()
		check(t, err)
		check(t, f.Close())
		for _, library := range libraries {
			if !systemLibrary.MatchString(library) {
				t.Errorf("%s needs %s", name, library)
			}
		}
		info, err := buildinfo.ReadFile(program)
		check(t, err)
		for _, module := range info.Deps {
			licensed = append(licensed, module.Path)
		}
		contains(t, run(t, "man", "-M", share+"man", name), "SYNOPSIS", "OPTIONS")
	}
	for _, name := range licensed {
		if files, err := os.ReadDir(share + "doc/keelstate/licenses/" + name); len(files) == 0 {
			t.Errorf("%s has no licence: %v", name, err)
		}
	}
	contains(t, run(t, "man", "-M", share+"man", "keelctl-cluster-init"), "--key-groups", "EXAMPLES")
	contains(t, run(t, "bash", "-c", `. "$0" && complete -p keelctl`, share+"bash-completion/completions/keelctl"), "__start_keelctl")
	contains(t, run(t, "sh", "-c", `cat "$0"zsh/*/_keelctl "$0"fish/*/keelctl.fish`, share), "#compdef keelctl", "complete -c keelctl")
	contains(t, read(t, share+"keelstate/monitoring/alerts.yml"), "alert:")
	if got := run(t, "ls", share+"keelstate/monitoring"); strings.Contains(got, "_test") {
		t.Errorf("test files are installed: %s", got)
	}
	contains(t, read(t, prefix+unitFile), `ExecStart="`+finalPrefix+`/bin/keelstate-node"`)
}

// checkFlinkJar looks for the shaded jars, which only make dist includes.
func checkFlinkJar(t *testing.T, prefix string) {
	t.Helper()
	for _, flink := range []string{"1.20", "2.1", "2.2"} {
		contains(t, run(t, "jar", "--list", "--file", prefix+"/share/keelstate/flink/keelstate-flink-"+flink+".jar"),
			"keelstate.class", "io/keelstate/shaded/io/grpc/", "META-INF/licenses/NOTICE.txt")
	}
}

func TestMakeInstall(t *testing.T) {
	prefix := installed(t)
	t.Chdir(t.TempDir())
	checkTree(t, prefix, prefix)
	run(t, "systemd-analyze", "verify", "--man=no", "--recursive-errors=no", prefix+unitFile)
	checkFlights(t, prefix, startCluster(t, prefix, t.TempDir()).Endpoints(), flightsInput(prefix))
}

func TestMakeInstallRefusesBadArguments(t *testing.T) {
	for arg, want := range map[string]string{"PREFIX=": "PREFIX is empty", "PREFIX=/a|b": "must not contain", "VERSION=next": "VERSION must look like"} {
		_, err := output(exec.Command("make", "-C", built(t, "clone"), "install", "DESTDIR="+t.TempDir(), arg))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", arg, err)
		}
	}
}

func TestArchive(t *testing.T) {
	archive, prefix := built(t, "clone/dist/*.tar.gz"), t.TempDir()
	t.Chdir(prefix)
	run(t, "env", "-C", filepath.Dir(archive), "sha256sum", "-c", "SHA256SUMS")
	run(t, "tar", "--strip-components=1", "-xzf", archive)
	checkTree(t, prefix, "/usr/local")
	checkFlinkJar(t, prefix)
	checkFlights(t, prefix, startCluster(t, prefix, t.TempDir()).Endpoints(), flightsInput(prefix))
}

func TestDebKeepsDataThroughUpgradeAndPurge(t *testing.T) {
	deb, root := built(t, "clone/dist/*.deb"), t.TempDir()
	prefix, data, config := root+"/usr", root+"/var/lib/keelstate", root+"/etc/keelstate/node.yaml"
	t.Chdir(t.TempDir())
	check(t, os.MkdirAll(root+"/var/lib/dpkg/updates", 0o755))
	dpkg := func(action, subject string) {
		t.Helper()
		run(t, "fakeroot", "dpkg", "--root="+root, "--log="+root+"/dpkg.log", "--path-include=*",
			"--force-script-chrootless,depends,bad-path", action, subject)
	}
	contains(t, run(t, "dpkg-deb", "--field", deb, "Depends"), "libc6 (>=")
	dpkg("--install", deb)
	checkTree(t, prefix, "/usr")
	checkFlinkJar(t, prefix)
	contains(t, read(t, root+"/etc/passwd"), "keelstate:")

	check(t, os.Mkdir(data, 0o750))
	check(t, os.WriteFile(config, []byte("node-id: edited\n"), 0o644))
	c := startCluster(t, prefix, data)
	checkFlights(t, prefix, c.Endpoints(), flightsInput(prefix))

	run(t, "dpkg-deb", "--raw-extract", deb, "next")
	run(t, "sed", "-i", "s/^Version: .*/&+1/", "next/DEBIAN/control")
	run(t, "dpkg-deb", "-Znone", "--build", "next")
	dpkg("--install", "next.deb")
	c.Kill()
	dpkg("--remove", "keelstate")
	contains(t, read(t, config), "edited")
	dpkg("--purge", "keelstate")
	if _, err := os.Stat(c.NodeBinary); err == nil {
		t.Error("the node is still installed")
	}

	dpkg("--install", deb)
	for _, n := range c.Nodes {
		check(t, n.Start(t.Context()))
	}
	check(t, c.WaitHealthy(t.Context()))
	checkFlights(t, prefix, c.Endpoints())
}

func TestSeparateModuleGetsTheClientFromGit(t *testing.T) {
	const module = "github.com/keelstate/keelstate"
	clone, app := built(t, "clone"), t.TempDir()
	run(t, "cp", "testdata/app/main.go", clone+"/go.sum", app)
	t.Chdir(app)
	goEnv := func(name string) string { return strings.TrimSpace(run(t, "go", "env", name)) }
	for name, value := range map[string]string{
		// A private module cache, filled from the user's.
		"GOMODCACHE": t.TempDir(), "GOPROXY": "file://" + goEnv("GOMODCACHE") + "/cache/download," + goEnv("GOPROXY"),
		"GOPRIVATE": "github.com/keelstate", "GOFLAGS": "-mod=mod -modcacherw -trimpath", "CGO_ENABLED": "0",
		"GIT_ALLOW_PROTOCOL": "file", "GIT_CONFIG_COUNT": "1",
		"GIT_CONFIG_KEY_0": "url.file://" + clone + ".insteadOf", "GIT_CONFIG_VALUE_0": "https://" + module,
	} {
		t.Setenv(name, value)
	}
	run(t, "go", "mod", "init", "example.com/app")
	run(t, "go", "get", module+"/client@HEAD")
	run(t, "go", "build")
	if got := run(t, "./app", startCluster(t, installed(t), t.TempDir()).Endpoints()...); got != "7\n" {
		t.Errorf("the sum is %q", got)
	}
}
