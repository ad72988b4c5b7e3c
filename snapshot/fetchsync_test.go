package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
)

// forgetfulDisk is the disk below one file. As in Linux, a failed fsync leaves what was written readable but clean, so
// the next fsync succeeds without storing it.
type forgetfulDisk struct {
	partFile
	failures      int
	dirty, stored map[int64]byte
}

func (d *forgetfulDisk) open(root *os.Root, name string) (_ partFile, err error) {
	d.partFile, err = openPartFile(root, name)
	return d, err
}

func (d *forgetfulDisk) soil(p []byte, at int64) {
	for i, b := range p {
		d.dirty[at+int64(i)] = b
	}
}

func (d *forgetfulDisk) Write(p []byte) (int, error) {
	at, err := d.Seek(0, io.SeekCurrent)
	if err != nil {
		return 0, err
	}
	d.soil(p, at)
	return d.partFile.Write(p)
}

func (d *forgetfulDisk) WriteAt(p []byte, at int64) (int, error) {
	d.soil(p, at)
	return d.partFile.WriteAt(p, at)
}

func (d *forgetfulDisk) Sync() error {
	defer clear(d.dirty)
	if d.failures > 0 {
		d.failures--
		return syscall.EIO
	}
	for at, b := range d.dirty {
		d.stored[at] = b
	}
	return nil
}

// evicted is what the file holds once the page cache has dropped it.
func (d *forgetfulDisk) evicted(size int) []byte {
	content := make([]byte, size)
	for at, b := range d.stored {
		content[at] = b
	}
	return content
}

type oneFile []byte

func (f oneFile) Open(_ context.Context, _ string, offset int64) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(f[offset:])), nil
}

// SN2: a file that has its name is on the disk, whatever became of the fsyncs of earlier attempts.
func TestFetchStoresWhatAFailedFsyncDropped(t *testing.T) {
	content := bytes.Repeat([]byte("a table"), 10_000)
	want := &File{Name: "000007.sst", Size: int64(len(content)), SHA256: sha256.Sum256(content)}
	part := want.Name + partSuffix
	for name, tc := range map[string]struct {
		cached   int // what an earlier process left in the page cache alone
		failures int
		evict    bool // between the attempts
	}{
		"the fetch is repeated":       {failures: 2},
		"the cache drops the part":    {failures: 1, evict: true},
		"the process left it whole":   {cached: len(content)},
		"the process left half of it": {cached: len(content) / 2},
	} {
		t.Run(name, func(t *testing.T) {
			root, err := os.OpenRoot(t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = root.Close() })
			if err := root.WriteFile(part, content[:tc.cached], 0o600); err != nil {
				t.Fatal(err)
			}
			disk := &forgetfulDisk{failures: tc.failures, dirty: map[int64]byte{}, stored: map[int64]byte{}}
			f := &fetch{src: oneFile(content), root: root, dir: root.Name(), openPart: disk.open}
			for range tc.failures {
				if err := f.file(t.Context(), want); !errors.Is(err, syscall.EIO) {
					t.Fatalf("the failed fsync came back as %v", err)
				}
				if _, err := root.Stat(part); err == nil && tc.evict {
					if err := root.WriteFile(part, disk.evicted(len(content)), 0o600); err != nil {
						t.Fatal(err)
					}
				}
			}
			if err := f.file(t.Context(), want); err != nil {
				t.Fatal(err)
			}
			if got, err := root.ReadFile(want.Name); err != nil || !bytes.Equal(got, content) {
				t.Errorf("the file has %d bytes, which differ: %v", len(got), err)
			}
			if !bytes.Equal(disk.evicted(len(content)), content) {
				t.Errorf("the disk has %d of %d bytes", len(disk.stored), len(content))
			}
		})
	}
}
