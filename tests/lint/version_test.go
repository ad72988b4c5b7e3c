package lint

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// versionTree is a copy of build/version.sh and of the files that it reads.
type versionTree struct {
	t   *testing.T
	dir string
}

func newVersionTree(t *testing.T) versionTree {
	tree := versionTree{t, t.TempDir()}
	for _, name := range theRepo(t).files {
		switch filepath.Base(name) {
		case "version.sh", "VERSION", "CHANGELOG.md", "Chart.yaml", "pyproject.toml", "pom.xml":
			text, err := os.ReadFile(filepath.Join(root, name))
			if err == nil {
				err = os.MkdirAll(filepath.Join(tree.dir, filepath.Dir(name)), 0o755)
			}
			if err == nil {
				err = os.WriteFile(filepath.Join(tree.dir, name), text, 0o644)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	return tree
}

// prints runs shell commands, which must succeed, and matches their whole output against a pattern.
func (v versionTree) prints(commands, pattern string) {
	v.t.Helper()
	cmd := exec.CommandContext(v.t.Context(), "sh", "-ec", `version() { sh build/version.sh "$@"; }; `+commands)
	cmd.Dir, cmd.Env = v.dir, []string{"PATH=" + os.Getenv("PATH")} // without the user's settings of git
	out, err := cmd.CombinedOutput()
	if err != nil || !regexp.MustCompile("^"+pattern+"$").MatchString(strings.TrimSpace(string(out))) {
		v.t.Fatalf("%s: %v, want %q, got:\n%s", commands, err, pattern, out)
	}
}

// LI11.
func TestOneVersion(t *testing.T) { newVersionTree(t).prints("version check", "") }

func TestVersionCheckNamesTheFileAndTheRemedy(t *testing.T) {
	tree := newVersionTree(t)
	tree.prints("! version set next", ".*must look like 1.2.0.*")
	tree.prints("version set 77.8.9; version check", "")
	const chart = "deploy/helm/keelstate/Chart.yaml"
	for _, place := range []struct{ file, line string }{
		{"CHANGELOG.md", "^## "}, {chart, "^version"}, {chart, "^appVersion"},
		{"clients/python/pyproject.toml", "^version"}, {"clients/java/pom.xml", "<version>"},
		{"flink/pom.xml", "<version>"}, {"flink/conformance/pom.xml", "<version>"},
	} {
		tree.prints("sed -i '/"+place.line+"/s/77.8.9/77.8.8/' "+place.file+"; ! version check",
			".* unlike "+place.file+"; run build/version.sh set 77.8.9")
		tree.prints("version set 77.8.9", "")
	}
}

func TestOnlyTheReleaseIsPackagedWithTheBareVersion(t *testing.T) {
	const release, later = `77\.8\.9`, `77\.8\.9\+git\d{14}\.[0-9a-f]{12}`
	const commit = "git -c user.name=a -c user.email=a@example.com commit -qam change"
	tree := newVersionTree(t)
	for _, step := range []struct{ change, want string }{
		{"version set 77.8.9", release},
		{"git init -qb main; git add .; " + commit + "; touch untracked", release},
		{"git tag v77.8.9", release},
		{"echo >>flink/pom.xml", later + `\.dirty`},
		{commit, later},
		{"git tag -d v77.8.9 >/dev/null; sed -i '2i## Unreleased' CHANGELOG.md; version check; " + commit, later},
		{"rm -rf .git", release + `\+devel`},
		{"version set 77.9.0", `77\.9\.0`},
	} {
		tree.prints(step.change+"; version package", step.want)
	}
}

func TestVersionsAreSpelledForPipAndHelm(t *testing.T) {
	const files = ` "$PWD"/clients/python/pyproject.toml "$PWD"/deploy/helm/keelstate/Chart.yaml`
	tree := newVersionTree(t)
	for version, wheelAndChart := range map[string]string{
		"1.2.0-rc1":      "1.2.0-rc1 1.2.0-rc1",
		"1.2.0+git1.a":   "1.2.0+git1.a 1.2.0+git1.a",
		"1.2.0-acme-3+b": "1.2.0+acme.3.b 1.2.0-acme-3+b",
		"1.2.0.4":        "1.2.0.4 1.2.0+4",
	} {
		tree.prints("version stamp "+version+files+"; grep -hE '^(v|appV)ersion'"+files+` | cut -d'"' -f2 | xargs`,
			regexp.QuoteMeta(wheelAndChart+" "+version))
	}
}
