package rocks

import (
	"reflect"
	"sync/atomic"
	"unsafe"

	"github.com/linxGnu/grocksdb"
)

// liveHandles counts the column family handles and snapshots not yet released.
var liveHandles atomic.Int64

// bridged are the grocksdb types that the native code also uses.
type bridged interface {
	grocksdb.Options | grocksdb.DB | grocksdb.ColumnFamilyHandle | grocksdb.Snapshot | grocksdb.WriteBatch
}

// cHandle returns the address of the C handle inside a grocksdb object, which has
// no accessor for it. This is the package's only use of reflection.
// TestHandleLayouts fails if the handle stops being the first field.
func cHandle[T bridged](object *T) *unsafe.Pointer {
	return (*unsafe.Pointer)(unsafe.Pointer(reflect.ValueOf(object).Elem().Field(0).UnsafeAddr()))
}
