package main

import "context"

// debianPython sees the modules that build/deps.sh installs. The one on PATH may not.
const debianPython = "/usr/bin/python3"

// checkPython lints every Python file, type-checks the client and its examples, and checks the generated facade.
func (r *runner) checkPython(ctx context.Context) tally {
	t := r.check(ctx, "checks", "flake8", debianPython, "-m", "flake8")
	t.add(r.check(ctx, "checks", "mypy", "build/mypy.sh", "clients/python/src", "clients/python/tools",
		"examples/windows/windows.py", "examples/kafka/daily.py"))
	t.add(r.check(ctx, "checks", "python facade", debianPython, "-B", "clients/python/tools/facade.py", "--check"))
	return t
}
