package rocks

// #include <stdlib.h>
// #include "native.h"
import "C"

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unsafe"

	"github.com/keelstate/keelstate/internal/base"
)

// nameDamagedTable adds a damaged table file to the error of an open. RocksDB blames the
// MANIFEST when it cannot parse a table's properties.
func nameDamagedTable(dir string, err error) error {
	if !errors.Is(err, base.ErrCorrupt) || strings.Contains(err.Error(), ".sst") {
		return err
	}
	files, _ := os.ReadDir(dir) // without them the error stays as it is
	for _, f := range files {
		if filepath.Ext(f.Name()) == ".sst" && errors.Is(openTable(filepath.Join(dir, f.Name())), base.ErrCorrupt) {
			return fmt.Errorf("table file %s is damaged: %w", f.Name(), err)
		}
	}
	return err
}

func openTable(path string) error {
	name := C.CString(path)
	defer C.free(unsafe.Pointer(name))
	return take(C.ks_open_table(name))
}
