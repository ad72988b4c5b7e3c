// Package preamble checks the magic and the version with which the engines' own files begin.
package preamble

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/keelstate/keelstate/internal/base"
)

const versionLen, checksumLen = 2, 8

// Check tells a file of another version from a damaged one, which a replica can replace. In the given version, b
// ends with the XXH3-64 of all bytes before it. Another version may have any layout, so its checksum cannot be
// checked. But if b has the right checksum once the known version is put in, only the version field is damaged.
func Check(b []byte, magic string, version uint16) error {
	if len(b) < len(magic)+versionLen || string(b[:len(magic)]) != magic {
		return fmt.Errorf("no magic %q: %w", magic, base.ErrCorrupt)
	}
	found := binary.BigEndian.Uint16(b[len(magic):])
	if found == version {
		return nil
	}
	if end := len(b) - checksumLen; end >= len(magic)+versionLen {
		mended := bytes.Clone(b[:end])
		binary.BigEndian.PutUint16(mended[len(magic):], version)
		if xxh3.Hash(mended) == binary.BigEndian.Uint64(b[end:]) {
			return fmt.Errorf("version %d of %q has the checksum of version %d: %w",
				found, magic, version, base.ErrCorrupt)
		}
	}
	return fmt.Errorf("version %d of %q: %w", found, magic, base.ErrFormatVersion)
}
