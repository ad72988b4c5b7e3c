package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
)

// badRowsFile takes the rows that an import skips. A resumed import writes the same rows
// again, so the file may exist. What it holds is compared and never overwritten.
type badRowsFile struct {
	file *os.File
	// earlier is how many of its bytes are yet to be compared.
	earlier int64
}

func openBadRows(path, input string) (*badRowsFile, error) {
	var size int64
	if info, err := os.Stat(path); err == nil {
		if in, err := os.Stat(input); !info.Mode().IsRegular() || err == nil && os.SameFile(in, info) {
			return nil, usage(errors.New("--bad-rows: name a regular file other than the input"))
		}
		size = info.Size()
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, usage(fmt.Errorf("--bad-rows: %w", err))
	}
	return &badRowsFile{f, size}, nil
}

func (b *badRowsFile) Write(p []byte) (int, error) {
	have := make([]byte, min(b.earlier, int64(len(p))))
	if _, err := io.ReadFull(b.file, have); err != nil {
		return 0, err
	}
	if b.earlier -= int64(len(have)); !bytes.HasPrefix(p, have) {
		return 0, fmt.Errorf("%s holds other rows; remove it, or give --bad-rows a new file", b.file.Name())
	}
	n, err := b.file.Write(p[len(have):])
	return len(have) + n, err
}

func (b *badRowsFile) Close() error {
	err := cmp.Or(b.file.Sync(), b.file.Close())
	if err == nil && b.earlier > 0 {
		return fmt.Errorf("%s holds rows that this run has not skipped; remove it, or give --bad-rows a new file", b.file.Name())
	}
	return err
}
