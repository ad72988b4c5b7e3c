package main

import (
	"context"
	"slices"
	"strings"
)

// Cluster tests often wait for elections and timeouts. make test-slow gives that idle
// CPU time to the compiler and linters of later stages. This only fills caches:
// each stage still runs all its own commands, and no tests overlap.

// preparation returns commands that fill the caches for a stage.
type preparation func(context.Context, *runner) [][]string

var (
	vetCommand  = []string{"go", "vet", "./..."}
	lintCommand = []string{"go", "run", "./tests/ci/lintnew"}
)

func prepareChecks(context.Context, *runner) [][]string {
	return [][]string{vetCommand, lintCommand, cxxCommand}
}

func prepareRace(ctx context.Context, r *runner) [][]string {
	pkgs, err := racePackages(ctx, r)
	if err != nil {
		return nil // the stage reports it
	}
	// This compiles the tests and does not link them. Links are not cached.
	return [][]string{append([]string{"go", "list", "-race", "-export", "-test"}, pkgs...)}
}

// prepare runs the stages' preparations in turn at the lowest priority. It returns a
// function for each stage, to be called in order, that ends its preparation and waits for that.
func (r *runner) prepare(ctx context.Context, stages []stage) (stops []func()) {
	previous := make(chan struct{})
	close(previous)
	for _, s := range stages {
		if s.prepare == nil || !r.opts.plain() {
			stops = append(stops, func() {})
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		turn, done := previous, make(chan struct{})
		go func() {
			defer close(done)
			<-turn
			for _, argv := range s.prepare(ctx, r) {
				r.check(ctx, s.name, "preparation", append([]string{"nice", "-n", "19"}, argv...)...) // the stage reports failures
			}
		}()
		previous, stops = done, append(stops, func() { cancel(); <-done })
	}
	return stops
}

// slowestFirst moves the package in dir to the front. go test starts packages in
// order, and a slow one that starts late runs alone at the end.
func slowestFirst(pkgs []string, dir string) []string {
	i := slices.IndexFunc(pkgs, func(p string) bool { return strings.HasSuffix(p, "/"+dir) })
	if i < 0 {
		return pkgs
	}
	return slices.Concat(pkgs[i:i+1], pkgs[:i], pkgs[i+1:])
}
