package crashtest

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/keelstate/keelstate/tests/compat"
	"github.com/keelstate/keelstate/tests/procs"
)

func TestFlinkCompatSettings(t *testing.T) {
	facts := settingFacts(t, currentJar)
	compat.EachWithJava(t, func(t *testing.T, b compat.Baseline) { b.Check(t, "flink-settings.txt", facts) })
}

func settingFacts(t *testing.T, jar string) []string {
	cmd := flink2.program(t, jar, "SettingFacts")
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := procs.Run(cmd); err != nil {
		t.Fatalf("listing the settings: %v\n%s", err, &stderr)
	}
	if stderr.Len() > 0 {
		t.Log(&stderr) // why a setting is refused
	}
	return strings.Split(strings.TrimSpace(stdout.String()), "\n")
}

// The backend's jar contains the client, so one comparison covers both.
func TestFlinkCompatJavaAPI(t *testing.T) {
	compat.EachWithJava(t, func(t *testing.T, b compat.Baseline) {
		if report, compatible := compareJavaAPI(t, b.Path("java-api.jar"), currentJar); !compatible {
			t.Errorf("incompatible changes to the Java API:\n%s", report)
		}
	})
}

// The real japicmp judges small jars, since its verdict depends on its options.
func TestFlinkCompatJavaAPIAllowsOnlyAdditions(t *testing.T) {
	const released = "public void m(java.util.List<String> a) {} public interface I { void n(); } " +
		"public static final Object F = null;"
	changed := func(from, to string) string { return strings.Replace(released, from, to, 1) }
	jarOf := func(members, internal string) string {
		dir := t.TempDir()
		args := []string{"-J-XX:TieredStopAtLevel=1", "-d", filepath.Join(dir, "classes")}
		for name, text := range map[string]string{
			"A.java": "package io.keelstate.client; public class A { " + members + " }",
			"B.java": "package io.keelstate.client.internal; public class B { " + internal + " }",
		} {
			noError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
			args = append(args, filepath.Join(dir, name))
		}
		if out, err := exec.CommandContext(t.Context(), "javac", args...).CombinedOutput(); err != nil {
			t.Fatalf("javac: %v\n%s", err, out)
		}
		jar := filepath.Join(dir, "api.jar")
		writePublicClasses(t, jar, os.DirFS(filepath.Join(dir, "classes")))
		return jar
	}
	old := jarOf(released, "public void gone() {}")
	for members, want := range map[string]bool{
		released + " public void added() {}":                      true,
		changed("public void m(java.util.List<String> a) {}", ""): false,
		changed("String", "Long"):                                 false,
		changed("void n();", "void n(); void added();"):           false,
		changed("public static", "static"):                        false,
	} {
		if report, compatible := compareJavaAPI(t, old, jarOf(members, "")); compatible != want {
			t.Errorf("%s: compatible is %t, want %t\n%s", members, compatible, want, report)
		}
	}
}

// fetchJapicmp gets the version that flink/compat/japicmp.xml pins.
var fetchJapicmp = sync.OnceValue(func() error {
	cmd := exec.Command("mvn", "--batch-mode", "--quiet", "-f", "../../flink/compat/japicmp.xml",
		"dependency:copy-dependencies")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("fetching japicmp: %w\n%s", err, out)
	}
	return nil
})

// incompatibleMember matches what japicmp reports and leaves out of its exit code: the mark of
// a changed type argument, and a field that has become less visible.
var incompatibleMember = regexp.MustCompile(
	`(?m)^\s*[=*+-]{3}[*!] |\(<- PUBLIC\)|(PRIVATE|PACKAGE_PROTECTED) \(<- PROTECTED\)`)

// compareJavaAPI says whether programs for the old jar still link and compile with the new one.
func compareJavaAPI(t *testing.T, oldJar, newJar string) (report string, compatible bool) {
	noError(t, fetchJapicmp())
	libraries, _ := filepath.Glob(flinkLibraries) // the pattern is valid
	// The recorded jar has only public packages, and takes other classes from the new one.
	path := strings.Join(append(libraries, newJar), ":")
	public := filepath.Join(t.TempDir(), "public.jar")
	copyPublicClasses(t, public, newJar)
	cmd := javaCommand(t, "-cp", "../../flink/compat/target/japicmp/*", "japicmp.JApiCmp",
		"--old", oldJar, "--new", public, "--old-classpath", oldJar+":"+path, "--new-classpath", path,
		"--only-modified", "--error-on-binary-incompatibility", "--error-on-source-incompatibility")
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := procs.Run(cmd)
	if err != nil && !strings.Contains(out.String(), "There is at least one incompatibility") {
		t.Fatalf("japicmp: %v\n%s", err, &out)
	}
	// japicmp marks any change of the version, but Java 17 also loads the classes of Java 8.
	report = strings.ReplaceAll(out.String(), "***! CLASS FILE FORMAT VERSION: 52.0 <- 61.0", "compiled for Java 8")
	return report, err == nil && !incompatibleMember.MatchString(report)
}

func copyPublicClasses(t *testing.T, to, jar string) {
	from, err := zip.OpenReader(jar)
	noError(t, err)
	defer func() { noError(t, from.Close()) }()
	writePublicClasses(t, to, from)
}

// writePublicClasses makes a jar of the classes outside internal and bundled packages.
// The generated messages are left to TestCompatProtos.
func writePublicClasses(t *testing.T, jar string, from fs.FS) {
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	noError(t, fs.WalkDir(from, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if strings.HasSuffix(name, "/internal") || name == "io/keelstate/shaded" || name == "keelstate/v1" {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, ".class") {
			return nil
		}
		class, err := fs.ReadFile(from, name)
		if err != nil {
			return err
		}
		file, err := w.Create(name)
		if err == nil {
			_, err = file.Write(class)
		}
		return err
	}))
	noError(t, w.Close())
	noError(t, os.WriteFile(jar, archive.Bytes(), 0o644))
}
