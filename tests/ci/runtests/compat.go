package main

import "context"

// compatTests matches the tests of the stage compat, and no TestCompatible....
const compatTests = "^TestCompat[A-Z]"

// flinkCompatTests matches those of the stage flink that a long run of the stage compat has too.
const flinkCompatTests = "^TestFlinkCompat"

// runCompat compares this tree with the recorded baselines. A long run also builds
// them, which needs the git history, and runs each together with this tree.
func runCompat(ctx context.Context, r *runner) tally {
	// Never cached: the tests build programs from sources that they do not import.
	args := []string{"-count=1", "-parallel", clustersAtOnce, "-run", compatTests, "-skip", r.leftOut()}
	var t tally
	if r.opts.long {
		if t = r.check(ctx, "compat", "building the baselines", "build/baseline.sh"); len(t.Failed) > 0 {
			return t
		}
		args = append(args, "-tags", "compat")
	}
	t.add(r.goTest(ctx, "compat", []string{"./tests/compat", "./tests/crashtest"}, args...))
	if r.opts.long {
		t.add(r.goTest(ctx, "compat", []string{"./tests/crashtest"},
			"-count=1", "-tags", "compat", "-run", flinkCompatTests))
	}
	return t
}
