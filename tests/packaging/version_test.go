//go:build packages

package packaging

import (
	"archive/zip"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
)

func declaredVersion(t *testing.T) string {
	return strings.TrimSpace(read(t, built(t, "clone/internal/buildinfo/VERSION")))
}

// packagedVersion is the declared one, which between releases is followed by the commit.
func packagedVersion(t *testing.T) string {
	return strings.TrimSpace(run(t, built(t, "clone/build/version.sh"), "package"))
}

func pipVersion(version string) string { return strings.Replace(version, "-rc", "rc", 1) }

func readZipped(t *testing.T, archive, name string) string {
	t.Helper()
	files, err := zip.OpenReader(archive)
	check(t, err)
	text, err := fs.ReadFile(files, name)
	check(t, files.Close())
	check(t, err)
	return string(text)
}

func checkJarVersion(t *testing.T, jar, artifact, version string) {
	t.Helper()
	manifest := strings.ReplaceAll(readZipped(t, jar, "META-INF/MANIFEST.MF"), "\r\n ", "") // joins wrapped lines
	contains(t, manifest, "Implementation-Version: "+version+"\r\n")
	contains(t, readZipped(t, jar, "META-INF/maven/io.keelstate/"+artifact+"/pom.properties"), "version="+version+"\n")
}

// checkTreeVersion checks the files that make install and the packages have in common.
func checkTreeVersion(t *testing.T, prefix, version string) {
	t.Helper()
	for _, name := range []string{"keelstate-node", "keelctl", "keelstate-jepsen", "flights"} {
		contains(t, run(t, prefix+"/bin/"+name, "--version"), " v"+version+"\n")
	}
	contains(t, read(t, prefix+"/share/keelstate/helm/keelstate/Chart.yaml"),
		"\nversion: \""+version+"\"\n", "\nappVersion: \""+version+"\"\n")
	contains(t, run(t, "grep", "-m1", "^## ", prefix+"/share/doc/keelstate/CHANGELOG.md"), "## "+version+"\n")
}

// checkDistVersion checks that dist holds the files of this version and no others, and what they report.
func checkDistVersion(t *testing.T, version string) {
	t.Helper()
	t.Chdir(built(t, "clone/dist"))
	arch, debian := strings.TrimSpace(run(t, "go", "env", "GOARCH")), strings.ReplaceAll(version, "-", "~")
	archive, deb := "keelstate-"+version+"-linux-"+arch+".tar.gz", "keelstate_"+debian+"_"+arch+".deb"
	java, python := "keelstate-client-"+version, "keelstate-"+pipVersion(version)
	wheel := python + "-py3-none-any.whl"
	files := []string{archive, deb, java + ".jar", java + ".pom", wheel}
	contains(t, run(t, "sha256sum", "--check", "SHA256SUMS"), files...)
	for _, name := range strings.Fields(run(t, "ls")) {
		if name != "SHA256SUMS" && !slices.Contains(files, name) {
			t.Errorf("dist also holds %s", name)
		}
	}

	contains(t, readZipped(t, wheel, python+".dist-info/METADATA"), "\nVersion: "+pipVersion(version)+"\n")
	contains(t, readZipped(t, wheel, python+".dist-info/licenses/LICENSE"), "Apache License")
	checkJarVersion(t, java+".jar", "keelstate-client", version)
	contains(t, read(t, java+".pom"), "keelstate-client</artifactId>\n    <version>"+version+"</version>")
	contains(t, run(t, "dpkg-deb", "--field", deb), "\nVersion: "+debian+"\n")
	// The packages of the releases before 1.0.0 have versions of this form.
	run(t, "dpkg", "--compare-versions", debian, "gt", "0.0.0+git99991231235959.77413c2")

	root := t.TempDir()
	run(t, "tar", "-C", root, "--strip-components=1", "-xzf", archive)
	run(t, "dpkg-deb", "--extract", deb, root)
	for _, prefix := range []string{root, root + "/usr"} {
		checkTreeVersion(t, prefix, version)
		checkJarVersion(t, prefix+"/share/keelstate/jepsen/chaos.jar", "keelstate-flink-chaos", version)
		for _, flink := range []string{"1.20", "2.1", "2.2"} {
			jar := prefix + "/share/keelstate/flink/keelstate-flink-" + flink + ".jar"
			checkJarVersion(t, jar, "keelstate-flink", version)
			checkJarVersion(t, jar, "keelstate-client", version)
		}
	}
}

func TestEverythingReportsOneVersion(t *testing.T) {
	checkTreeVersion(t, installed(t), packagedVersion(t))
	checkDistVersion(t, packagedVersion(t))
}

func TestDistGivesEverythingTheNamedVersion(t *testing.T) {
	clone, dist, kept := built(t, "clone"), built(t, "clone/dist"), t.TempDir()+"/dist"
	run(t, "cp", "-R", dist, kept)
	t.Cleanup(func() {
		check(t, os.RemoveAll(dist))
		run(t, "mv", kept, dist)
	})
	run(t, "make", "-C", clone, "dist", "VERSION=v77.8.9-rc1+acme.2")
	checkDistVersion(t, "77.8.9-rc1+acme.2")
	run(t, "git", "-C", clone, "diff", "--exit-code")
}

func TestPlainGoBuildReportsTheVersionAndTheCommit(t *testing.T) {
	source, want := built(t, "clone"), " v"+declaredVersion(t)+"+git"
	t.Chdir(t.TempDir())
	run(t, "git", "clone", "--quiet", "--no-tags", source, ".")
	// auto is Go's default, which a machine's GOFLAGS may have changed.
	run(t, "env", "CGO_ENABLED=0", "go", "build", "-buildvcs=auto", "-trimpath", "-o", "bin/", "./cmd/keelctl")
	contains(t, run(t, "bin/keelctl", "--version"), want, "."+run(t, "git", "rev-parse", "HEAD")[:12]+"\n")
}
