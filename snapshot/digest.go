package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/keelstate/keelstate/internal/base"
)

// A replica takes a snapshot whenever it cuts its log, and sends few of them. Most of their files are
// compacted away before anyone needs their SHA-256, so a CRC-32C guards them until then (SN13).

// digests is a set of ways to describe a file's content.
type digests byte

const (
	bySHA256 digests = 1 << iota
	byCRC32C
	// byEither asks for what is cheapest.
	byEither digests = 0
)

// leastDigestBytes is the size of a CRC-32C and its tag in a manifest.
const leastDigestBytes = 1 + crc32.Size

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// SumFiles is HashFiles, but leaves an immutable file unhashed unless the cache has its SHA-256.
func SumFiles(ctx context.Context, dir string, cache *HashCache) ([]File, error) {
	return describeFiles(ctx, dir, func(ctx context.Context, name string) (File, error) {
		if !Immutable(name) {
			return hashFile(ctx, dir, name, cache)
		}
		return sumFile(ctx, dir, name, cache)
	})
}

func sumFile(ctx context.Context, dir, name string, cache *HashCache) (File, error) {
	size, k, err := digestFile(ctx, dir, name, cache, byEither)
	if k.has&bySHA256 != 0 {
		return File{Name: name, Size: size, SHA256: k.sum}, err
	}
	return File{Name: name, Size: size, Unhashed: true, CRC32C: k.crc}, err
}

// HasUnhashed reports whether the manifest needs HashRest before another node can use it.
func (m *Manifest) HasUnhashed() bool {
	return slices.ContainsFunc(m.Files, func(f File) bool { return f.Unhashed })
}

// HashRest gives the unhashed files, which lie in dir, their SHA-256. A file that no longer
// has its size and CRC-32C is base.ErrCorrupt. After an error the manifest is as it was.
func (m *Manifest) HashRest(ctx context.Context, dir string, cache *HashCache) error {
	files := slices.Clone(m.Files)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(hashParallel)
	for i, f := range m.Files {
		if !f.Unhashed {
			continue
		}
		g.Go(func() error {
			size, k, err := digestFile(ctx, dir, f.Name, cache, bySHA256|byCRC32C)
			if err == nil && (size != f.Size || k.crc != f.CRC32C) {
				err = errChanged(f.Name)
			}
			files[i] = File{Name: f.Name, Size: f.Size, SHA256: k.sum}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	m.Files = files
	return nil
}

func errChanged(name string) error {
	return fmt.Errorf("hashing %s: its content has changed since a snapshot was taken: %w", name, base.ErrCorrupt)
}

// digestFile returns a file's size and at least the wanted digests. It reads the file unless the cache has them.
func digestFile(ctx context.Context, dir, name string, cache *HashCache, want digests) (int64, knownHash, error) {
	f, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		return 0, knownHash{}, fmt.Errorf("hashing %s: %w", name, err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return 0, knownHash{}, fmt.Errorf("hashing %s: %w", name, err)
	}
	id, cached := identityOf(name, st)
	cached = cached && cache != nil && Immutable(name)
	var old knownHash
	if cached {
		if old = cache.get(id); old.has != 0 && old.has&want == want {
			return st.Size(), old, nil
		}
	}
	k, err := readDigests(ctx, f, st.Size(), want|byCRC32C)
	switch {
	case err != nil:
		return 0, knownHash{}, fmt.Errorf("hashing %s: %w", name, err)
	case old.has&byCRC32C != 0 && old.crc != k.crc, old.has&k.has&bySHA256 != 0 && old.sum != k.sum:
		return 0, knownHash{}, errChanged(name)
	case cached:
		cache.put(id, k)
	}
	return st.Size(), k, nil
}

func readDigests(ctx context.Context, r io.Reader, size int64, want digests) (knownHash, error) {
	crc, sha := crc32.New(castagnoli), sha256.New()
	var to io.Writer = crc
	if want&bySHA256 != 0 {
		to = io.MultiWriter(crc, sha)
	}
	n, err := io.CopyBuffer(to, &contextReader{ctx: ctx, r: r}, make([]byte, min(fetchBuffer, size+1)))
	if err == nil && n != size {
		err = fmt.Errorf("it changed from %d to %d bytes: %w", size, n, base.ErrConflict)
	}
	k := knownHash{crc: crc.Sum32(), has: want}
	if want&bySHA256 != 0 {
		sha.Sum(k.sum[:0])
	}
	return k, err
}

// Digest returns a new hash of the file's kind, and the sum that its content must give.
func (f *File) Digest() (h hash.Hash, want []byte) {
	if f.Unhashed {
		return crc32.New(castagnoli), binary.BigEndian.AppendUint32(nil, f.CRC32C)
	}
	return sha256.New(), f.SHA256[:]
}

func (f *File) appendDigest(b []byte, version byte) []byte {
	switch {
	case f.Unhashed:
		return binary.LittleEndian.AppendUint32(append(b, byte(byCRC32C)), f.CRC32C)
	case version == unhashedVersion:
		b = append(b, byte(bySHA256))
	}
	return append(b, f.SHA256[:]...)
}

func (d *decoder) digest(f *File, version byte) {
	tag := bySHA256
	if version == unhashedVersion {
		if b := d.take(1); b != nil {
			tag = digests(b[0])
		}
	}
	switch tag {
	case bySHA256:
		copy(f.SHA256[:], d.take(sha256.Size))
	case byCRC32C:
		f.Unhashed, f.CRC32C = true, d.u32()
	default:
		d.bad = true
	}
}
