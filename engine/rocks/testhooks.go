package rocks

// #include <stdlib.h>
// #include "native.h"
import "C"

import (
	"encoding/binary"
	"unsafe"

	"github.com/linxGnu/grocksdb"

	"github.com/keelstate/keelstate/engine"
)

// The functions here serve tests, which cannot call native code themselves.

// nativeFold folds values with the native merge operator of a kind: the first
// one as base if hasBase, by a partial merge if partial. ok is false if the
// operator refuses.
func nativeFold(k engine.MergeKind, hasBase, partial bool, values [][]byte) (folded []byte, ok bool) {
	var packed []byte
	for _, v := range values {
		packed = binary.NativeEndian.AppendUint32(packed, uint32(len(v)))
		packed = append(packed, v...)
	}
	flag := func(b bool) C.int {
		if b {
			return 1
		}
		return 0
	}
	var big *C.char
	var used C.size_t
	var accepted C.int
	err := take(C.ks_merge_for_test(C.uint8_t(k), flag(hasBase), flag(partial), chars(packed), C.size_t(len(packed)),
		C.size_t(len(values)), &big, &used, &accepted))
	if err != nil {
		return nil, false
	}
	defer C.free(unsafe.Pointer(big))
	return C.GoBytes(unsafe.Pointer(big), C.int(used)), accepted != 0
}

// nativePrefixLen is the length of the prefix of a key.
func nativePrefixLen(width int, key []byte) int {
	return int(C.ks_prefix_for_test(C.uint8_t(width), chars(key), C.size_t(len(key))))
}

// holdCompactions keeps RocksDB in this process from compacting by itself until
// release is called.
func holdCompactions() (release func()) {
	C.ks_hold_compactions_for_test(1)
	return func() { C.ks_hold_compactions_for_test(0) }
}

// pauseCompactions makes RocksDB's own compactions into these levels wait once they have
// picked their files, and lets all others continue.
func (s *Store) pauseCompactions(levels ...int) {
	var bits C.uint32_t
	for _, level := range levels {
		bits |= 1 << level
	}
	C.ks_pause_compactions_for_test(s.c, bits)
}

// compactionWaits returns how many compactions are paused, and how often a manual one has waited.
func (s *Store) compactionWaits() (paused, waits uint64) {
	C.ks_compaction_waits_for_test(s.c, (*C.uint64_t)(&paused), (*C.uint64_t)(&waits))
	return paused, waits
}

// nativeDescribe reads one fact about each object in C++, through its C handle.
func nativeDescribe(o *grocksdb.Options, db *grocksdb.DB, f *grocksdb.ColumnFamilyHandle, v *grocksdb.Snapshot, b *grocksdb.WriteBatch) string {
	text := C.ks_describe_for_test(*cHandle(o), *cHandle(db), *cHandle(f), *cHandle(v), *cHandle(b))
	defer C.free(unsafe.Pointer(text))
	return C.GoString(text)
}

// checksumsAgree reports whether our file checksum is RocksDB's.
func checksumsAgree(data []byte, cut int) bool {
	return C.ks_checksums_agree_for_test(chars(data), C.size_t(len(data)), C.size_t(cut)) != 0
}
