package main

import (
	"os"
	"slices"
	"syscall"
)

// inMemory are the stages whose temporary files go to a tmpfs in a plain run. Their tests
// sync thousands of small files, and none of them can tell whether a sync reached a disk.
var inMemory = []string{"unit", "meta", "race", "java", "java-slow"}

// scratchEnv returns the variables that put a stage's temporary files in memory, if they belong there.
func (r *runner) scratchEnv(stage string) []string {
	if r.scratch == "" || !slices.Contains(inMemory, stage) {
		return nil
	}
	return []string{"TMPDIR=" + r.scratch}
}

// makeDirectories makes one directory for the programs that tests build (procs.Build) and
// one in memory. A run works without either. What a failed test left in memory is kept.
func (r *runner) makeDirectories() (cleanUp func(passed bool)) {
	binaries, err := os.MkdirTemp("", "keelstate-binaries-")
	if err == nil {
		r.env = []string{"KEELSTATE_BINARIES=" + binaries}
	}
	const tmpfs, room, noExec = "/dev/shm", 4 << 30, 8 // ST_NOEXEC: go test runs its binaries from there
	var fs syscall.Statfs_t
	if r.opts.plain() && os.Getenv("TMPDIR") == "" && syscall.Statfs(tmpfs, &fs) == nil && fs.Bavail*uint64(fs.Bsize) >= room && fs.Flags&noExec == 0 {
		r.scratch, _ = os.MkdirTemp(tmpfs, "ks")
	}
	return func(passed bool) {
		_ = os.RemoveAll(binaries)
		if passed {
			_ = os.RemoveAll(r.scratch)
		}
	}
}
