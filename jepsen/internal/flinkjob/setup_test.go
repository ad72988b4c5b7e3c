package flinkjob

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// wantError expects no error for an empty text.
func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want %q", err, text)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	wantError(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)), "")
}

// useJava leaves only a shell script named java on the PATH.
func useJava(t *testing.T, script string) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "java"), "#!/bin/sh\n"+script+"\n")
	t.Setenv("PATH", dir)
}

func TestFindFillsEmptyPathsFromTheCheckout(t *testing.T) {
	root := t.TempDir()
	want := Setup{root + "/.deps/flink", root + "/flink/own.jar", root + "/flink/chaos/target/chaos.jar"}
	for _, path := range []string{root + "/flink/chaos/pom.xml", want.Home + "/lib/a", want.BackendJar, want.JobJar} {
		write(t, path, "")
	}
	t.Chdir(root + "/flink")
	useJava(t, `echo 'openjdk version "21.0.1"' >&2`)
	if got, err := Find(Setup{BackendJar: "own.jar"}); err != nil || got != want {
		t.Fatalf("got %+v, %v, want %+v", got, err, want)
	}
}

func TestFindTakesTheJarsOfItsPackage(t *testing.T) {
	prefix := t.TempDir()
	want := Setup{prefix + "/flink", prefix + "/share/keelstate/flink/keelstate-flink-2.2.jar",
		prefix + "/share/keelstate/jepsen/chaos.jar"}
	for _, path := range []string{want.Home + "/lib/a", want.BackendJar, want.JobJar} {
		write(t, path, "")
	}
	t.Chdir(t.TempDir())
	useJava(t, `echo 'openjdk version "21.0.1"' >&2`)
	if got, err := find(Setup{Home: want.Home}, prefix+"/bin/keelstate-jepsen"); err != nil || got != want {
		t.Fatalf("got %+v, %v, want %+v", got, err, want)
	}
}

func TestFindNamesAllThatIsMissing(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("PATH", "")
	_, err := Find(Setup{})
	for _, text := range []string{"make java-tools", ".deps/flink", "make flink-tools", "keelstate-flink-2.2.jar",
		"chaos.jar", "make flink-jar"} {
		wantError(t, err, text)
	}
	useJava(t, `echo 'java version "1.8.0"' >&2`)
	_, err = Find(Setup{})
	wantError(t, err, "java is too old")
}
