package main

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"syscall"

	"github.com/keelstate/keelstate/cmd/node/internal/proclimits"
	_ "github.com/keelstate/keelstate/cmd/node/internal/timerslack" // for its effect on the process
	"github.com/keelstate/keelstate/engine/rocks"
)

const (
	leastOpenFiles, enoughOpenFiles = 256, 16384
	enoughThreads                   = 512
	// memoryOverhead is what the program, its threads and the allocator take beside the budget.
	memoryOverhead = 256 << 20
)

// engineFiles is the storage engine's share of the open files. Clients get a quarter, HTTP
// a sixteenth, and the rest is for the Raft log, peers and transfers.
func engineFiles(l proclimits.Limits) int { return int(min(l.OpenFiles, 1<<30) / 2) }

// fitLimits lowers the settings to what the process may use, and says what it needs.
func (c *config) fitLimits(l proclimits.Limits, log *slog.Logger) error {
	const raiseFiles = "raise it with ulimit -n, LimitNOFILE or docker's --ulimit nofile"
	if l.OpenFiles < leastOpenFiles {
		return usagef("the limit on open files is %d; a node needs %d, and %d are recommended; %s", l.OpenFiles, leastOpenFiles, enoughOpenFiles, raiseFiles)
	}
	c.maxHTTPConnections = int(min(maxHTTPConnections, l.OpenFiles/16))
	if room := l.OpenFiles / 4; l.OpenFiles < enoughOpenFiles || int64(c.maxConnections) > room {
		wanted := max(enoughOpenFiles, 4*int64(c.maxConnections))
		c.maxConnections = int(min(int64(c.maxConnections), room))
		log.Warn("the limit on open files bounds this node's shards and connections; "+raiseFiles,
			"limit", l.OpenFiles, "recommended", wanted, "max_shards", rocks.MaxStores(engineFiles(l)), "max_connections", c.maxConnections)
	}
	if c.memory > l.Memory-memoryOverhead {
		fitting := max(l.Memory-memoryOverhead, minMemory)
		log.Warn("the memory budget does not fit the memory of the machine or container, and is lowered; set --memory, or raise the limit",
			"limit_mib", l.Memory>>20, "needed_mib", (c.memory+memoryOverhead)>>20, "memory_mib", fitting>>20)
		c.memory = fitting
	}
	if l.Threads < enoughThreads {
		log.Warn("the limit on threads is low, and the node aborts if it reaches it; raise ulimit -u, TasksMax or the container's pids limit", "limit", l.Threads, "recommended", enoughThreads)
	}
	if l.AddressSpace != proclimits.None {
		log.Warn("virtual memory is limited, and the node reserves far more of it than it uses; remove ulimit -v and -d", "limit_mib", l.AddressSpace>>20)
	}
	if l.FileSize != proclimits.None {
		log.Warn("the size of files is limited, and the node exits if one reaches it; remove ulimit -f", "limit_mib", l.FileSize>>20)
	}
	return nil
}

// limitReached returns the remedy if err comes from a limit of the process, not from its disk.
func limitReached(err error) string {
	for errno, what := range map[syscall.Errno]string{syscall.EMFILE: "open files (ulimit -n, LimitNOFILE)", syscall.ENFILE: "open files of the machine (fs.file-max)",
		syscall.ENOMEM: "memory", syscall.EFBIG: "the size of a file (ulimit -f)"} {
		if errors.Is(err, errno) {
			return fmt.Sprintf("raise the limit on %s and start the node again; the disk has not failed", what)
		}
	}
	return ""
}

// abortOnCrash makes a panic or a native abort end the process by SIGABRT. Go would exit
// with 2, which means bad settings and is not restarted. A core dump would hold keys and
// data, so one is written only if GOTRACEBACK=crash asks for it.
func abortOnCrash() {
	if os.Getenv("GOTRACEBACK") == "crash" {
		return
	}
	var core syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_CORE, &core) == nil {
		core.Cur = 0
		_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &core) // lowering a limit is always allowed
	}
	debug.SetTraceback("crash")
}
