// Package outfile writes the output of an export, so that a file is whole or absent.
//
// It must not know: what is written.
//
// Concurrency: its functions share nothing.
package outfile

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// Write calls write for stdout if path is "-". Otherwise it makes a private file, compressed
// if path ends in .gz, that gets its name only when it is complete.
func Write(path string, stdout io.Writer, write func(io.Writer) error) error {
	if path == "-" {
		return buffered(stdout, write)
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.partial")
	if e, ok := errors.AsType[*os.PathError](err); ok {
		return fmt.Errorf("cannot create a file in the directory %s: %w; create the directory or choose another", filepath.Dir(path), e.Err)
	} else if err != nil {
		return err
	}
	err = buffered(f, func(w io.Writer) error {
		if !strings.HasSuffix(path, ".gz") {
			return write(w)
		}
		gz := gzip.NewWriter(w)
		return cmp.Or(write(gz), gz.Close())
	})
	if err = cmp.Or(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // the first error is the one to report
	}
	return err
}

func buffered(out io.Writer, write func(io.Writer) error) error {
	w := bufio.NewWriterSize(out, 64<<10)
	if err := write(w); err != nil {
		return err
	}
	return w.Flush()
}
