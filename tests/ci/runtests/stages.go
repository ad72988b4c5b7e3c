package main

import (
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// crashTests matches the tests of the stage "crash".
const crashTests = "^Test(Crash|Kill)"

// kafkaTests matches the tests of the stage "kafka".
const kafkaTests = "^TestKafka"

// ownStageTests matches the tests that the stages unit and race leave to others.
const ownStageTests = crashTests + "|" + compatTests + "|" + flinkTests + "|" + kafkaTests + "|^TestRescaleChaos$"

// stage is one part of the run.
type stage struct {
	name    string
	about   string
	limit   time.Duration
	suite   suite
	run     func(context.Context, *runner) tally
	prepare preparation // may be nil
}

// suite says which make target runs a stage. make test-long runs all but byName.
type suite int

const (
	quick    suite = iota // make test
	slow                  // make test-slow
	longOnly              // make test-long
	byName                // other stages include its tests
)

// twoEngines is the package whose tests run on both engines without the race
// detector, and on engine/mem alone with it, where they take longest of all: make
// test-slow leaves them to the stage unit.
const twoEngines = "cluster"

// clustersAtOnce is how many tests of a package run beside one another: most wait
// for elections and fsyncs, so that two for two processors leave these idle.
const clustersAtOnce = "4"

// packagesAtOnce is the same for packages.
const packagesAtOnce = "3"

// stages lists the stages in the order in which they run.
func stages() []stage {
	return []stage{
		{"build", "compile the product and its tests", 20 * time.Minute, quick, runBuild, nil},
		{"rules", "gofmt, layering and dependency rules", 6 * time.Minute, quick, runRules, nil},
		{fastStage, "the unit tests that need no cluster or RocksDB", 6 * time.Minute, byName, runFast, nil},
		{"unit", "the ordinary tests of all packages", 20 * time.Minute, quick, runUnit, nil},
		{"meta", "random operations against a model", 6 * time.Minute, quick, runMeta, nil},
		{"crash", "tests that crash or kill what they test", 20 * time.Minute, quick, runCrash, nil},
		{"compat", "data and interfaces of the released versions", 8 * time.Minute, quick, runCompat, nil},
		{"demo", "three nodes, the flights job, a killed leader", 6 * time.Minute, quick, runDemo, nil},
		{"java", "the Java client and the Flink backend", 20 * time.Minute, quick, runJava, prepareJava},
		{slowStage, "what make test leaves out of unit, crash and compat", 20 * time.Minute, slow, runSlow, nil},
		{"chaos", "simulated clusters, and real ones under faults", 12 * time.Minute, slow, runChaos, nil},
		{"java-slow", "the Java linters and the tests tagged slow", 30 * time.Minute, slow, runSlowJava, nil},
		{"flink", "the shaded jar in real Flink processes", 20 * time.Minute, slow, runFlink, nil},
		{"kafka", "the consumers and a Flink job with a real broker", 15 * time.Minute, slow, runKafka, nil},
		{"race", "the concurrent packages under the race detector", 20 * time.Minute, slow, runRace, prepareRace},
		{"checks", "linters and generated code", 12 * time.Minute, slow, runChecks, prepareChecks},
		{"flink-demo", "a Flink job with failures and a rescale", 10 * time.Minute, longOnly, runFlinkDemo, nil},
		{"rescale", "rescale operations with a fault at every step", 60 * time.Minute, longOnly, runRescale, nil},
		{"packages", "the packages and the Helm chart, outside the checkout", 45 * time.Minute, longOnly, runPackages, nil},
		{"fuzz", "each fuzz target for a while", 60 * time.Minute, longOnly, runFuzz, nil},
	}
}

// runBuild compiles before any test runs, so the compiler starves no cluster and a
// test that builds a program repeats no work. Later stages report what does not compile.
func runBuild(ctx context.Context, r *runner) tally {
	tested, err := r.packages(ctx, func(p string) bool {
		return !r.opts.plain() || !underAny(p, toolPackages) && !chaos(p)
	})
	if err != nil {
		return failure("build", "go list", err.Error())
	}
	// In two steps, so that the tests of engine/rocks find its C++ in ccache.
	command := []string{"sh", "-c", `go list -e -export "$@" && go list -e -export -test "$@"`, "sh"}
	return tally{CPU: r.check(ctx, "build", "go list", append(command, tested...)...).CPU}
}

func runRules(ctx context.Context, r *runner) tally {
	t := r.gofmt(ctx)
	// Never from the cache: what the rules look at are all files of the tree.
	t.add(r.goTest(ctx, "rules", []string{"./tests/lint/..."}, "-count=1"))
	return t
}

func runChecks(ctx context.Context, r *runner) (t tally) {
	if !r.opts.plain() { // make test has them
		t = runRules(ctx, r)
	}
	t.add(r.check(ctx, "checks", "go vet ./...", vetCommand...))
	t.add(r.check(ctx, "checks", "golangci-lint", lintCommand...))
	t.add(r.check(ctx, "checks", "C++ warnings", cxxCommand...))
	t.add(r.check(ctx, "checks", "shellcheck", "build/shellcheck.sh"))
	t.add(r.check(ctx, "checks", "proto-check", "make", "proto-check"))
	t.add(r.checkPython(ctx))
	t.add(r.check(ctx, "checks", "tsc and eslint", "build/weblint.sh"))
	return t
}

// plain says that the run is make test or make test-slow.
func (o options) plain() bool { return o.stages == "" && !o.long }

func runUnit(ctx context.Context, r *runner) tally {
	pkgs, err := r.packages(ctx, func(p string) bool {
		return !underAny(p, []string{"tests/lint", "tests/metamorphic", "tests/sim"}) && (!r.opts.plain() || !underAny(p, toolPackages))
	})
	if err != nil {
		return failure("unit", "go list", err.Error())
	}
	return r.goTest(ctx, "unit", slowestFirst(pkgs, twoEngines), "-skip", ownStageTests+"|"+r.leftOut(), "-p", packagesAtOnce, "-parallel", clustersAtOnce)
}

func runMeta(ctx context.Context, r *runner) tally {
	pkgs, err := r.packages(ctx, func(p string) bool { return under(p, "tests/metamorphic") })
	if err != nil {
		return failure("meta", "go list", err.Error())
	}
	return r.goTest(ctx, "meta", pkgs, r.repeat(5)...)
}

func runCrash(ctx context.Context, r *runner) tally {
	pkgs, err := r.packages(ctx, func(p string) bool {
		return !under(p, "tests/ci") && !under(p, "tests/metamorphic") && !chaos(p)
	})
	if err != nil {
		return failure("crash", "go list", err.Error())
	}
	pkgs, err = r.withTests(ctx, pkgs, "TestCrash", "TestKill")
	if err != nil {
		return failure("crash", "finding crash tests", err.Error())
	}
	// Once in a long run too: the tests lengthen themselves.
	return r.goTest(ctx, "crash", slowestFirst(pkgs, "tests/crashtest"), "-count=1", "-parallel", clustersAtOnce, "-run", crashTests, "-skip", r.leftOut())
}

// chaos says whether the faults that a package's tests inject are the harness's
// or the simulation's.
func chaos(pkg string) bool { return under(pkg, "jepsen") || under(pkg, "tests/sim") }

func runChaos(ctx context.Context, r *runner) tally {
	sim, err := r.packages(ctx, func(p string) bool { return under(p, "tests/sim") })
	if err != nil {
		return failure("chaos", "go list", err.Error())
	}
	t := r.goTest(ctx, "chaos", sim, "-count=1")
	pkgs, err := r.packages(ctx, chaos)
	if err != nil {
		return failure("chaos", "go list", err.Error())
	}
	if pkgs, err = r.withTests(ctx, pkgs, "TestCrash", "TestKill"); err != nil {
		return failure("chaos", "finding chaos tests", err.Error())
	}
	// One package at a time: each has a cluster of its own, and a starved one
	// shows what no user would see.
	t.add(r.goTest(ctx, "chaos", pkgs, "-count=1", "-p", "1", "-run", crashTests))
	return t
}

func runRescale(ctx context.Context, r *runner) tally {
	return r.goTest(ctx, "rescale", []string{"./tests/crashtest"}, "-count=1", "-parallel", clustersAtOnce,
		"-run", "^TestRescaleChaos$", "-long")
}

func runKafka(ctx context.Context, r *runner) tally {
	return r.goTest(ctx, "kafka", []string{"./tests/crashtest"}, "-count=1", "-parallel", "8", "-run", kafkaTests)
}

func runDemo(ctx context.Context, r *runner) tally {
	script := filepath.Join("scripts", "demo.sh")
	if _, err := os.Stat(script); err != nil {
		r.say("demo: there is no %s yet", script)
		return tally{}
	}
	return r.check(ctx, "demo", script, "./"+script)
}

// runFuzz runs the fuzz targets one after the other: go test -fuzz takes only
// one target of one package at a time.
func runFuzz(ctx context.Context, r *runner) tally {
	pkgs, err := r.packages(ctx, func(string) bool { return true })
	if err != nil {
		return failure("fuzz", "go list", err.Error())
	}
	names, err := r.testNames(ctx, pkgs, "Fuzz")
	if err != nil {
		return failure("fuzz", "finding fuzz targets", err.Error())
	}
	var t tally
	for _, pkg := range pkgs {
		for _, name := range names[pkg] {
			t.add(r.check(ctx, "fuzz", pkg+"."+name,
				"go", "test", pkg, "-run", "^$", "-fuzz", "^"+name+"$", "-fuzztime", r.opts.fuzzTime))
		}
	}
	return t
}

// under says whether a package path below the module is dir or below it.
func under(pkg, dir string) bool {
	return pkg == dir || strings.HasPrefix(pkg, dir+"/")
}

func underAny(pkg string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(d string) bool { return under(pkg, d) })
}

func failure(stage, what, detail string) tally {
	return tally{Failed: []outcome{{Stage: stage, Package: what, Detail: detail}}}
}

// repeat gives the arguments that run tests n times in a long run. Fresh runs:
// these stages draw new seeds each time, so a cached result is no result.
func (r *runner) repeat(n int) []string {
	if !r.opts.long {
		n = 1
	}
	return []string{fmt.Sprintf("-count=%d", n)}
}

// packages lists the module's packages whose path below the module is wanted.
func (r *runner) packages(ctx context.Context, want func(string) bool) ([]string, error) {
	out, err := r.goList(ctx, "-f", "{{.ImportPath}} {{if .Module}}{{.Module.Path}}{{end}}", "./...")
	if err != nil {
		return nil, err
	}
	var pkgs []string
	for _, line := range strings.Split(strings.TrimSpace(out), "\n") {
		path, module, _ := strings.Cut(line, " ")
		if rel := strings.TrimPrefix(strings.TrimPrefix(path, module), "/"); path != "" && want(rel) {
			pkgs = append(pkgs, path)
		}
	}
	return pkgs, nil
}

func (r *runner) goList(ctx context.Context, args ...string) (string, error) {
	// -e: a broken package must not hide the others; go test will report it.
	cmd := exec.CommandContext(ctx, "go", append([]string{"list", "-e"}, args...)...)
	cmd.Dir = r.dir
	out, err := cmd.Output()
	if exit, ok := err.(*exec.ExitError); ok {
		return "", fmt.Errorf("go list: %w\n%s", err, exit.Stderr)
	}
	return string(out), err
}

// withTests keeps the packages that have a test with one of the prefixes, so
// that the others need not be built.
func (r *runner) withTests(ctx context.Context, pkgs []string, prefixes ...string) ([]string, error) {
	names, err := r.testNames(ctx, pkgs, prefixes...)
	return slices.DeleteFunc(pkgs, func(pkg string) bool { return len(names[pkg]) == 0 }), err
}

// testNames lists, by package, the top-level functions of test files whose name
// starts with one of the prefixes.
func (r *runner) testNames(ctx context.Context, pkgs []string, prefixes ...string) (map[string][]string, error) {
	out, err := r.goList(ctx, append([]string{"-f", `{{range .TestGoFiles}}{{$.ImportPath}} {{$.Dir}}/{{.}}
{{end}}{{range .XTestGoFiles}}{{$.ImportPath}} {{$.Dir}}/{{.}}
{{end}}`}, pkgs...)...)
	if err != nil {
		return nil, err
	}
	names := map[string][]string{}
	for line := range strings.Lines(out) {
		pkg, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, d := range parsed.Decls {
			f, ok := d.(*ast.FuncDecl)
			if ok && f.Recv == nil && slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(f.Name.Name, p) }) {
				names[pkg] = append(names[pkg], f.Name.Name)
			}
		}
	}
	return names, nil
}
