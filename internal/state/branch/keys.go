package branch

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// Frozen: the bytes of engine keys.
const (
	// After the key group.
	tagRecords = 0x01
	tagRows    = 0x02

	// After the partition's name.
	tagTree   = 0x01
	tagBranch = 0x02
	tagMark   = 0x03

	versionBytes = 8 + 4
)

// Partition is one key and namespace of a branched state.
type Partition struct {
	Family engine.FamilyID
	// Group is the engine's prefix of the key group.
	Group []byte
	// Name is the key and namespace as engine/state encodes them. No name is a prefix of another.
	Name []byte
}

func (p Partition) recordKey(tag byte, room int) []byte {
	key := make([]byte, 0, len(p.Group)+len(p.Name)+2+room)
	return append(append(append(append(key, p.Group...), tagRecords), p.Name...), tag)
}

func (p Partition) treeKey(tree uint64) []byte {
	return binary.BigEndian.AppendUint64(p.recordKey(tagTree, 8), tree)
}

func (p Partition) holderKey(mark bool, id string) []byte {
	tag := byte(tagBranch)
	if mark {
		tag = tagMark
	}
	return append(append(p.recordKey(tag, len(id)+1), id...), 0)
}

// rowSpace is the prefix of a tree's rows. After the key group it has no zero byte, so the
// engine's filters cover the row's key too.
type rowSpace []byte

func (p Partition) rows(tree uint64) rowSpace {
	return binary.AppendUvarint(append(bytes.Clone(p.Group), tagRows), tree)
}

// end is above all rows. The last byte of a varint is below 0x80, so nothing carries.
func (s rowSpace) end() []byte {
	end := bytes.Clone(s)
	end[len(end)-1]++
	return end
}

// appendKey appends what all rows of a key start with.
func (s rowSpace) appendKey(dst, key []byte) []byte {
	dst = append(dst, s...)
	for _, c := range key { // Flink's rows are full of zeros, so searching for the next one is slower
		if dst = append(dst, c); c == 0 {
			dst = append(dst, 0xFF)
		}
	}
	return append(dst, 0x00, 0x01)
}

// keyOf undoes appendKey.
func (s rowSpace) keyOf(prefix []byte) []byte {
	return bytes.ReplaceAll(prefix[len(s):len(prefix)-2], []byte{0x00, 0xFF}, []byte{0x00})
}

// appendVersion inverts the numbers, so that a key's newest row comes first.
func appendVersion(dst []byte, v version) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(dst, ^v.branch), ^v.step)
}

// cut divides the engine key of a row into what appendKey made and the version.
func (s rowSpace) cut(key []byte) (prefix []byte, v version, err error) {
	n := len(key) - versionBytes
	if n < len(s)+2 || key[n-2] != 0x00 || key[n-1] != 0x01 {
		return nil, v, fmt.Errorf("reading the key of a branched row: %w", base.ErrCorrupt)
	}
	return key[:n], version{^binary.BigEndian.Uint64(key[n:]), ^binary.BigEndian.Uint32(key[n+8:])}, nil
}
