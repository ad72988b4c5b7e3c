package rocks

// #include "native.h"
import "C"

import (
	"fmt"
	"sync"
	"syscall"
)

const (
	// storeFiles is the descriptors that a store keeps: its lock, info log, manifest and write-ahead log.
	storeFiles = 4
	// leastTableFiles is what SST files keep, however many stores are open.
	leastTableFiles = 32
	// replacements is how many stores may be opened beyond the limit, to take the place of open ones.
	replacements = 4
)

// files divides the descriptors of the process's stores. What the stores do not keep
// for themselves is shared by their SST files.
var files struct {
	sync.Mutex
	limit, stores int
}

// LimitOpenFiles bounds the descriptors of all stores in the process; 0 is no bound.
// Flushes and compactions take a few more while they run.
func LimitOpenFiles(limit int) {
	files.Lock()
	defer files.Unlock()
	files.limit = limit
	shareFilesLocked()
}

// MaxStores is how many stores fit into a limit of LimitOpenFiles.
func MaxStores(limit int) int { return (limit - leastTableFiles) / storeFiles }

func shareFilesLocked() {
	tables := ^C.size_t(0)
	if files.limit > 0 {
		tables = C.size_t(max(files.limit-files.stores*storeFiles, leastTableFiles))
	}
	C.ks_limit_table_files(tables)
}

// countStores notes that a store opens or has closed. It refuses one that does not fit:
// running out of descriptors would stop the others too.
func countStores(change int) error {
	files.Lock()
	defer files.Unlock()
	if change > 0 && files.limit > 0 && files.stores >= MaxStores(files.limit)+replacements {
		return fmt.Errorf("%d stores are open, and the process's limit on open files allows no more; raise it (ulimit -n, LimitNOFILE): %w", files.stores, syscall.EMFILE)
	}
	files.stores += change
	shareFilesLocked()
	return nil
}
