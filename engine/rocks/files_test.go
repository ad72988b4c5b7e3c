package rocks

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

func descriptorsBelow(dir string) (n int) {
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		if target, _ := os.Readlink(link); strings.HasPrefix(target, dir) {
			n++
		}
	}
	return n
}

func TestStoresShareALimitOnOpenFiles(t *testing.T) {
	const families, stores = 30, 3
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	limit := leastTableFiles + stores*storeFiles
	LimitOpenFiles(limit)
	defer LimitOpenFiles(0)
	d, err := NewDriver(Options{MemoryBytes: 64 << 20})
	check(err)
	t.Cleanup(func() { check(d.Close()) })
	root, key := t.TempDir(), []byte("\x00\x01k")
	open := func(name int) (engine.Store, error) {
		s, err := d.Open(filepath.Join(root, fmt.Sprint(name)))
		if err == nil {
			t.Cleanup(func() { check(s.Close()) })
		}
		return s, err
	}
	var readers errgroup.Group
	for i := range stores {
		s, err := open(i)
		check(err)
		var b engine.Batch
		for id := engine.FamilyID(1); id <= families; id++ {
			check(s.EnsureFamily(id, engine.FamilyOptions{Use: engine.UsePoint, GroupWidth: 1}))
			b.Put(id, key, fmt.Append(nil, i, id))
		}
		check(errors.Join(s.Write(&b), s.Flush()))
		for range 2 {
			readers.Go(func() error {
				for id := engine.FamilyID(1); id <= families; id++ {
					if v, _, err := s.Get(id, key); err != nil || string(v) != fmt.Sprint(i, id) {
						return errors.Join(err, fmt.Errorf("store %d, family %d: %q", i, id, v))
					}
				}
				return nil
			})
		}
	}
	check(readers.Wait())
	if n := descriptorsBelow(root); n > limit {
		t.Errorf("%d descriptors are open, and the limit is %d", n, limit)
	}
	for i := range replacements {
		_, err := open(stores + i)
		check(err)
	}
	if _, err := open(-1); !errors.Is(err, syscall.EMFILE) || errors.Is(err, base.ErrDiskFailed) {
		t.Errorf("one store too many: %v", err)
	}
}

func TestALackOfDescriptorsIsRecognized(t *testing.T) {
	if err := classOf("IO error: While open a file for appending: /d/000012.sst: Too many open files"); !errors.Is(err, syscall.EMFILE) {
		t.Errorf("got %v", err)
	}
}
