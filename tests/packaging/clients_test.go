//go:build packages

package packaging

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/tests/internal/venv"
)

// checkDistances runs a job of testdata on three installed nodes, and compares its sums with the flights report.
func checkDistances(t *testing.T, program string, args ...string) {
	t.Helper()
	prefix := installed(t)
	flights := prefix + "/share/keelstate/flights/flights-20k"
	_, want, _ := strings.Cut(run(t, "cut", "-d,", "-f1,6", flights+"-expected.csv"), "\n")
	endpoints := strings.Join(startCluster(t, prefix, t.TempDir()).Endpoints(), ",")
	if got := run(t, program, append(args, endpoints, flights+".csv")...); got != want {
		t.Errorf("the sums are\n%swant\n%s", got, want)
	}
}

func TestJavaClientFromDistRunsAJob(t *testing.T) {
	project, repository := t.TempDir(), "-Dmaven.repo.local="+t.TempDir()
	run(t, "cp", "testdata/java/pom.xml", "testdata/java/Distances.java", project)
	jar, pom := built(t, "clone/dist/*.jar"), built(t, "clone/dist/*.pom")
	t.Chdir(t.TempDir())
	run(t, "mvn", "--batch-mode", "--quiet", repository, "install:install-file", "-Dfile="+jar, "-DpomFile="+pom)
	t.Chdir(project)
	run(t, "mvn", "--batch-mode", "--quiet", repository, "-Dkeelstate.version="+packagedVersion(t),
		"org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies")
	checkDistances(t, "java", "-cp", "target/dependency/*", "Distances.java")
}

func TestBackendIsNotBuiltWithAnInstalledClient(t *testing.T) {
	for _, partial := range []string{"--file=backend", "--projects=backend"} {
		cmd := exec.Command("mvn", "--batch-mode", "--offline", partial, "validate")
		cmd.Dir = built(t, "clone/flink")
		if _, err := output(cmd); err == nil || !strings.Contains(err.Error(), "--also-make") {
			t.Errorf("%s: %v", partial, err)
		}
	}
}

func TestPythonClientRunsAJob(t *testing.T) {
	for name, from := range map[string]struct{ requirement, version string }{
		"dist": {built(t, "clone/dist/*.whl"), packagedVersion(t)},
		"git":  {"git+file://" + built(t, "clone") + "#subdirectory=clients/python", declaredVersion(t)},
	} {
		t.Run(name, func(t *testing.T) {
			project := t.TempDir()
			run(t, "cp", "testdata/distances.py", project)
			installer := venv.Python(t)
			t.Chdir(project)
			// The environment starts empty, so the client has to name all that it needs.
			const python = "venv/bin/python"
			run(t, installer, "-m", "venv", "--without-pip", "venv")
			run(t, installer, "-m", "pip", "--python", python, "install", from.requirement)
			got := run(t, python, "-I", "-c", "import importlib.metadata as m; print(m.version('keelstate'), end='')")
			if got != pipVersion(from.version) {
				t.Errorf("version %s is installed, want %s", got, from.version)
			}
			checkDistances(t, python, "-I", "distances.py")
		})
	}
}
