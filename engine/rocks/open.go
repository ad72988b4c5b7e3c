package rocks

// #include "native.h"
import "C"

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/linxGnu/grocksdb"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

const (
	currentFile = "CURRENT"
	// firstManifest is the only manifest that can be there before CURRENT is: a
	// crash while the database was created leaves it.
	firstManifest = "MANIFEST-000001"
)

// isFresh tells whether RocksDB has yet to be created in dir. Data without
// CURRENT is damage: creating a database over it would hide the loss.
func isFresh(dir string) (bool, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return false, fmt.Errorf("listing %s: %w: %w", dir, base.ErrDiskFailed, err)
	}
	lost := ""
	for _, e := range entries {
		name := e.Name()
		if name == currentFile {
			return false, nil
		}
		if strings.HasSuffix(name, ".sst") || strings.HasPrefix(name, "MANIFEST-") && name != firstManifest {
			lost = name
		}
	}
	if lost != "" {
		return false, fmt.Errorf("%s is missing beside %s: %w", filepath.Join(dir, currentFile), lost, base.ErrCorrupt)
	}
	return true, nil
}

func listFamilies(dir string) ([]string, error) {
	options := grocksdb.NewDefaultOptions()
	defer options.Destroy()
	names, err := grocksdb.ListColumnFamilies(options, dir)
	if err != nil {
		return nil, fmt.Errorf("listing column families: %w", classify(err))
	}
	return names, nil
}

func (d *Driver) openFamilies(dir, abs string, names []string, readOnly bool) (*Store, error) {
	list := make([]*family, len(names))
	options := make([]*grocksdb.Options, len(names))
	seen := make(map[engine.FamilyID]string)
	for i, name := range names {
		id, o, err := parseFamilyName(name)
		if err != nil {
			return nil, err
		}
		if other, twice := seen[id]; twice {
			return nil, fmt.Errorf("column families %s and %s of one id: %w", other, name, base.ErrCorrupt)
		}
		seen[id] = name
		if list[i], options[i], err = d.newFamily(id, o); err != nil {
			return nil, err
		}
		defer list[i].release()
		defer options[i].Destroy()
	}
	if _, ok := seen[engine.MetaFamily]; !ok {
		return nil, fmt.Errorf("no metadata family: %w", base.ErrCorrupt)
	}
	c, dbOptions, err := d.databaseOptions(dir, len(names))
	if err != nil {
		return nil, err
	}
	defer dbOptions.Destroy()
	s := &Store{driver: d, dir: dir, abs: abs, c: c, gate: newGate(), closing: make(chan struct{})}
	var handles []*grocksdb.ColumnFamilyHandle
	if readOnly {
		s.db, handles, err = grocksdb.OpenDbForReadOnlyColumnFamilies(dbOptions, dir, names, options, false)
	} else {
		s.db, handles, err = grocksdb.OpenDbColumnFamilies(dbOptions, dir, names, options)
	}
	if err != nil {
		C.ks_store_free(c)
		return nil, classify(err)
	}
	C.ks_store_attach(c, *cHandle(s.db))
	s.writer.init()
	fs := make(families, len(names))
	for i, f := range list {
		fs[f.id] = s.attach(f, handles[i])
	}
	s.families.Store(&fs)
	s.mu.views = make(map[*view]struct{})
	return s, nil
}
