package rocks

// #include <stdlib.h>
// #include "native.h"
import "C"

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"unsafe"

	"github.com/linxGnu/grocksdb"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

const (
	targetFileBytes = 16 << 20
	checksumXXH3    = 4
	// arenaBlockBytes is what a memtable with a few entries takes.
	arenaBlockBytes = 16 << 10
)

// databaseOptions returns the native part of a store and the options to open it
// with. The caller frees both.
func (d *Driver) databaseOptions(dir string, families int) (*C.ks_store, *grocksdb.Options, error) {
	// These two have no setter. Close discards unflushed data, which the Raft log
	// holds, and RocksDB never resumes after a background error.
	o, err := grocksdb.GetOptionsFromString(nil, "avoid_flush_during_shutdown=true;max_bgerror_resume_count=0")
	if err != nil {
		return nil, nil, classify(err)
	}
	o.SetCreateIfMissing(true)
	o.SetParanoidChecks(true)
	o.SetAtomicFlush(true)
	o.SetAllowConcurrentMemtableWrites(false) // the hash memtable allows one writer
	o.SetEnablePipelinedWrite(false)
	o.SetMaxOpenFiles(d.options.MaxOpenFiles)
	o.SetMaxFileOpeningThreads(1)
	// Writers wait for flushes, so one store's flush should not queue behind another's.
	flushes := max(min(2, d.options.BackgroundJobs-1), d.options.BackgroundJobs/4, 1)
	C.ks_reserve_flush_threads(C.int(flushes))
	// Two flushes of one store take each other's memtables. If one then fails, RocksDB 7.8 breaks an assertion.
	o.SetMaxBackgroundFlushes(1)                                            //nolint:staticcheck // its successor cannot bound the flushes alone
	o.SetMaxBackgroundCompactions(max(d.options.BackgroundJobs-flushes, 1)) //nolint:staticcheck // the same
	o.SetMaxSubcompactions(1)
	o.CompactionReadaheadSize(1 << 20) // files are opened for random reads, so the kernel reads no further
	o.SetBytesPerSync(1 << 20)
	o.SetMaxManifestFileSize(manifestLimit(dir, families))
	o.SetInfoLogLevel(grocksdb.WarnInfoLogLevel)
	o.SetKeepLogFileNum(2)
	o.SetStatsDumpPeriodSec(0)
	o.SetStatsPersistPeriodSec(0)
	o.SetSkipStatsUpdateOnDBOpen(true)
	cdir := C.CString(dir)
	defer C.free(unsafe.Pointer(cdir))
	return C.ks_store_new(d.c, cdir, *cHandle(o)), o, nil
}

// manifestLimit is the size at which RocksDB starts a new MANIFEST without the history of
// the old one. Every checkpoint copies the MANIFEST, so it should be short. But while the
// live files alone need more, every change writes a new one.
func manifestLimit(dir string, families int) uint64 {
	const least, perFile, perFamily = 64 << 10, 512, 256
	files, _ := os.ReadDir(dir) // opening the store reports the error
	return uint64(least + perFile*len(files) + perFamily*families)
}

// newFamily returns a family that has no column family yet, and the options to
// create or open that with. The caller releases the one and destroys the other.
func (d *Driver) newFamily(id engine.FamilyID, o engine.FamilyOptions) (*family, *grocksdb.Options, error) {
	filter, buffer := FilterWholeKey, d.options.FamilyBufferBytes
	if d.options.FilterOf != nil {
		filter = d.options.FilterOf(id, o)
	}
	if filter > FilterPrefix || filter == FilterPrefix && o.GroupWidth == 0 {
		return nil, nil, base.Invalid(fmt.Sprintf("FilterOf(%d)", id), "a family without a prefix takes none or whole keys")
	}
	if d.options.BufferOf != nil {
		buffer = cmp.Or(d.options.BufferOf(id), buffer)
	}
	if buffer < minBufferBytes {
		return nil, nil, base.Invalid(fmt.Sprintf("BufferOf(%d)", id), "at least 64 KiB")
	}
	options := d.familyOptions(o.Use, uint64(buffer))
	native := C.ks_family_options{
		id:          C.uint32_t(id),
		use:         C.uint8_t(o.Use),
		merge:       C.uint8_t(o.Merge),
		group_width: C.uint8_t(o.GroupWidth),
		filter:      C.uint8_t(filter),
	}
	if !d.options.FlinkDefaults {
		native.compact_deletions = 1
	}
	f := &family{id: id, options: o, gate: newGate(), iters: make(map[*iterator]struct{})}
	f.ref = C.ks_family_new(d.c, native, *cHandle(options))
	f.holders.Store(1)
	return f, options, nil
}

func (d *Driver) familyOptions(use engine.Use, bufferBytes uint64) *grocksdb.Options {
	o := grocksdb.NewDefaultOptions()
	o.SetWriteBufferSize(bufferBytes)
	o.SetArenaBlockSize(min(bufferBytes/8, arenaBlockBytes))
	o.SetMaxSuccessiveMerges(uint(max(d.options.MaxSuccessiveMerges, 0)))
	table := grocksdb.NewDefaultBlockBasedTableOptions()
	defer table.Destroy()
	table.SetCacheIndexAndFilterBlocks(true)
	table.SetCacheIndexAndFilterBlocksWithHighPriority(true)
	if d.options.FlinkDefaults { // the rest are RocksDB's own: two buffers and 4 KiB blocks
		o.SetCompression(grocksdb.SnappyCompression)
		table.SetPinL0FilterAndIndexBlocksInCache(true)
		o.SetBlockBasedTableFactory(table)
		return o
	}
	o.SetMaxWriteBufferNumber(3)
	o.SetTargetFileSizeBase(targetFileBytes)
	o.SetMaxBytesForLevelBase(64 << 20)
	o.SetMaxBytesForLevelMultiplier(5) // 10 saves a tenth of the space, and rewrites about twice as much
	o.SetLevelCompactionDynamicLevelBytes(true)
	o.SetCompressionPerLevel(compression(o.GetNumLevels()))
	effort := grocksdb.NewDefaultCompressionOptions()
	effort.Level = 1 // on blocks of 4 KiB, zstd's default takes half as long again and saves nothing more
	o.SetCompressionOptions(effort)

	table.SetPinTopLevelIndexAndFilter(true)
	table.SetIndexType(grocksdb.KTwoLevelIndexSearchIndexType)
	table.SetPartitionFilters(true)
	table.SetMetadataBlockSize(4096)
	table.SetFormatVersion(5)
	table.SetChecksum(checksumXXH3)
	if use == engine.UsePoint {
		table.SetDataBlockIndexType(grocksdb.KDataBlockIndexTypeBinarySearchAndHash)
	}
	o.SetBlockBasedTableFactory(table)
	return o
}

// compression is LZ4 for the top two levels and zstd below, where the library has them.
func compression(levels int) []grocksdb.CompressionType {
	supported := func(want, otherwise grocksdb.CompressionType) grocksdb.CompressionType {
		if C.ks_supports_compression(C.int(want)) == 0 {
			return otherwise
		}
		return want
	}
	fast := supported(grocksdb.LZ4Compression, grocksdb.NoCompression)
	types := slices.Repeat([]grocksdb.CompressionType{supported(grocksdb.ZSTDCompression, fast)}, levels)
	types[0], types[1] = fast, fast
	return types
}
