package rocks

// #include <stdlib.h>
// #include "native.h"
import "C"

import (
	"fmt"
	"maps"
	"strings"
	"unsafe"

	"github.com/linxGnu/grocksdb"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/store/tuning"
)

const (
	// filterUpper is FilterWholeKey, except that bottommost files have no filter.
	filterUpper FilterMode = 3
	// maxScannedHashEntries is the size from which a hash memtable that should be a skip
	// list is flushed early. A smaller one is cheap to sort.
	maxScannedHashEntries = 4096
	// levelCount is RocksDB's default.
	levelCount = 7
)

var (
	filterModes = map[string]FilterMode{tuning.Off: FilterNone, tuning.Key: FilterWholeKey, tuning.Prefix: FilterPrefix, tuning.Upper: filterUpper}
	memtables   = map[string]engine.Use{tuning.Hash: engine.UsePoint, tuning.SkipList: engine.UseScanned}
	codecNames  = map[grocksdb.CompressionType]string{
		grocksdb.NoCompression: "kNoCompression", grocksdb.LZ4Compression: "kLZ4Compression", grocksdb.ZSTDCompression: "kZSTD",
	}
)

// TakeUsage returns the reads of a family since the last call.
func (s *Store) TakeUsage(id engine.FamilyID) (u tuning.Usage, err error) {
	err = s.inFamily(id, "reading usage", func(f *family) error {
		c := C.ks_family_take_usage(f.ref)
		u = tuning.Usage{Gets: uint64(c.gets), PrefixScans: uint64(c.prefix_scans), Absent: uint64(c.absent), OrderedScans: uint64(c.ordered_scans)}
		return nil
	})
	return u, err
}

// Tune sets the memtable, filter and compression of a state's family. Only the
// compression may be left on auto. It may run beside the writer, one call at a time.
// A bulk family stays one, and needs a call from time to time to follow its size.
func (s *Store) Tune(id engine.FamilyID, to tuning.Switches) error {
	use, knownUse := memtables[to.Memtable]
	filter, knownFilter := filterModes[to.Filter]
	if !knownUse || !knownFilter || id == engine.MetaFamily {
		return fmt.Errorf("tuning family %d to %+v: %w", id, to, base.ErrInvalid)
	}
	var flush bool
	var levelBytes uint64
	options := map[string]string{}
	err := s.inFamily(id, "tuning", func(f *family) error {
		C.ks_family_set_use(f.ref, C.uint8_t(use))
		C.ks_family_set_filter(f.ref, C.uint8_t(filter))
		flush = use == engine.UseScanned && C.ks_family_is_hashed(f.ref) != 0 && s.property(f, propActiveEntries) >= maxScannedHashEntries
		if f.compression != to.Compression {
			options["compression_per_level"] = codecsOption(to.Compression)
		}
		if levelBytes = f.levelBytes; to.Bulk {
			C.ks_family_set_bulk(f.ref)
			levelBytes = bulkLevelBytes(s.property(f, propDiskBytes), f.levelBytes)
		}
		if levelBytes != f.levelBytes {
			maps.Copy(options, s.driver.bulkOptions(levelBytes))
		}
		return nil
	})
	if err == nil && len(options) > 0 {
		err = s.setOptions(id, options, func(f *family) { f.compression, f.levelBytes = to.Compression, levelBytes })
	}
	if err == nil && flush {
		err = s.Flush()
	}
	return err
}

// setOptions writes to the MANIFEST, so it takes the precautions of EnsureFamily.
func (s *Store) setOptions(id engine.FamilyID, options map[string]string, applied func(*family)) error {
	var names, values []string
	for name, value := range options {
		names, values = append(names, name), append(values, value)
	}
	if err := s.enter("setting options"); err != nil {
		return err
	}
	defer s.gate.leave()
	s.flushing.Lock()
	defer s.flushing.Unlock()
	s.writer.Lock()
	defer s.writer.Unlock()
	s.altering.Lock()
	defer s.altering.Unlock()
	return s.inFamily(id, "setting options", func(f *family) error {
		if f.dropped {
			return base.ErrNotFound
		}
		if err := s.failed(); err != nil {
			return err
		}
		if err := s.room(familyRoom); err != nil {
			return err
		}
		if err := s.db.SetOptionsCF(f.handle, names, values); err != nil {
			return s.manifestFailed(classify(err))
		}
		applied(f)
		return nil
	})
}

func codecsOption(setting string) string {
	tiered := compression(levelCount)
	names := make([]string, levelCount)
	for i, codec := range tiered {
		switch setting {
		case tuning.Off:
			codec = grocksdb.NoCompression
		case tuning.LZ4:
			codec = tiered[0]
		case tuning.Zstd:
			codec = tiered[levelCount-1]
		}
		names[i] = codecNames[codec]
	}
	return strings.Join(names, ":")
}

// Describe returns what a family's memtable and files use now.
func (s *Store) Describe(id engine.FamilyID) (tuning.Storage, error) {
	st := tuning.Storage{Memtable: tuning.SkipList, MaxOperands: s.driver.options.MaxSuccessiveMerges}
	err := s.inFamily(id, "describing files", func(f *family) error {
		if C.ks_family_is_hashed(f.ref) != 0 {
			st.Memtable = tuning.Hash
		}
		var text *C.char
		if err := take(C.ks_family_tables(f.ref, &text)); err != nil {
			return err
		}
		defer C.free(unsafe.Pointer(text))
		for line := range strings.Lines(C.GoString(text)) {
			var t tuning.Tables
			if _, err := fmt.Sscan(line, &t.Level, &t.RawBytes, &t.DataBytes, &t.FilterBytes, &t.Codec); err != nil {
				return err
			}
			st.Add(t)
		}
		return nil
	})
	return st, err
}
