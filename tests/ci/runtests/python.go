package main

import "context"

// python belongs to the environment that build/python.sh makes.
const python = ".deps/python/bin/python"

// checkPython lints every Python file, type-checks the client and its examples, and checks the generated facade.
func (r *runner) checkPython(ctx context.Context) tally {
	t := r.check(ctx, "checks", "flake8", python, "-m", "flake8")
	t.add(r.check(ctx, "checks", "mypy", python, "-m", "mypy", "--strict",
		"--config-file", "clients/python/pyproject.toml", "clients/python/src", "clients/python/tools",
		"examples/windows/windows.py", "examples/kafka/daily.py"))
	t.add(r.check(ctx, "checks", "python facade", python, "-B", "clients/python/tools/facade.py", "--check"))
	return t
}
