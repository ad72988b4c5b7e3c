package raftfsm

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// tailHeader precedes each batch: its index u64, the position of its declarations u32, its length u32, and a
// checksum u32 of those and the batch. No other process ever reads it.
const tailHeader = 8 + 4 + 4 + 4

// TailFile is an empty file for the older writes of a Tail. Closing it removes it.
type TailFile interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// tailQueue holds batches in order: the older ones in a file, and the rest in memory.
type tailQueue struct {
	file    TailFile
	spilled int64
	memory  []byte
	decls   []declarations
	// longest bounds what a damaged header can make the reader allocate.
	longest int
}

func tailChecksum(header, data []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE(header[:tailHeader-4]), crc32.IEEETable, data)
}

func (q *tailQueue) push(b *tailBatch) {
	if len(q.decls) == 0 || !maps.Equal(q.decls[len(q.decls)-1], b.decls) {
		q.decls = append(q.decls, b.decls)
	}
	q.longest = max(q.longest, len(b.data.Bytes()))
	var header [tailHeader]byte
	binary.LittleEndian.PutUint64(header[:], b.index)
	binary.LittleEndian.PutUint32(header[8:], uint32(len(q.decls)-1))
	binary.LittleEndian.PutUint32(header[12:], uint32(len(b.data.Bytes())))
	binary.LittleEndian.PutUint32(header[16:], tailChecksum(header[:], b.data.Bytes()))
	q.memory = append(append(q.memory, header[:]...), b.data.Bytes()...)
}

// spill moves what is in memory to the file.
func (q *tailQueue) spill(create func() (TailFile, error)) error {
	if q.file == nil {
		file, err := create()
		if err != nil {
			return err
		}
		q.file = file
	}
	if _, err := q.file.WriteAt(q.memory, q.spilled); err != nil {
		return err
	}
	q.spilled, q.memory = q.spilled+int64(len(q.memory)), q.memory[:0]
	return nil
}

func (q *tailQueue) size() int64 { return q.spilled + int64(len(q.memory)) }

// each calls fn with the batches, which are valid until it returns.
func (q *tailQueue) each(fn func(*tailBatch) error) error {
	var from io.Reader = bytes.NewReader(q.memory)
	if q.file != nil {
		from = io.MultiReader(bufio.NewReader(io.NewSectionReader(q.file, 0, q.spilled)), from)
	}
	var header [tailHeader]byte
	var data []byte
	for left := q.size(); left > 0; left -= int64(tailHeader + len(data)) {
		_, err := io.ReadFull(from, header[:])
		length := min(int64(binary.LittleEndian.Uint32(header[12:])), left, int64(q.longest))
		data = slices.Grow(data[:0], int(length))[:length]
		if err == nil {
			_, err = io.ReadFull(from, data)
		}
		decls := int(binary.LittleEndian.Uint32(header[8:]))
		if err != nil || decls >= len(q.decls) ||
			binary.LittleEndian.Uint32(header[16:]) != tailChecksum(header[:], data) {
			return fmt.Errorf("reading the writes that waited on the disk: %w", errors.Join(err, base.ErrCorrupt))
		}
		b := tailBatch{index: binary.LittleEndian.Uint64(header[:]), decls: q.decls[decls]}
		if b.data, err = engine.BatchOf(data); err == nil {
			err = fn(&b)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// discard frees the file and the memory.
func (q *tailQueue) discard() {
	if q.file != nil {
		_ = q.file.Close() // nothing in it is needed
	}
	*q = tailQueue{}
}
