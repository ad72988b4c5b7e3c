package preamble

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/zeebo/xxh3"

	"github.com/keelstate/keelstate/internal/base"
)

func file(version uint16) []byte {
	b := append(binary.BigEndian.AppendUint16([]byte("MAGIC"), version), "content"...)
	return binary.BigEndian.AppendUint64(b, xxh3.Hash(b))
}

func TestADamagedVersionIsToldFromAnotherOne(t *testing.T) {
	good := file(1)
	if err := Check(good, "MAGIC", 1); err != nil {
		t.Fatal(err)
	}
	for _, version := range []uint16{0, 2, 5, 257, 65535} {
		damaged := bytes.Clone(good)
		binary.BigEndian.PutUint16(damaged[5:], version)
		if err := Check(damaged, "MAGIC", 1); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("version 1 changed to %d: %v", version, err)
		}
		// Its prefixes stand for other layouts.
		other := file(version)
		for n := 7; n <= len(other); n++ {
			err := Check(other[:n], "MAGIC", 1)
			if !errors.Is(err, base.ErrFormatVersion) || errors.Is(err, base.ErrCorrupt) {
				t.Errorf("version %d in %d bytes: %v", version, n, err)
			}
		}
	}
}
