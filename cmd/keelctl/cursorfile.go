package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/keelstate/keelstate/cmd/internal/outfile"
	"github.com/keelstate/keelstate/internal/csvio"
)

// maxCursorFileBytes is above the longest cursor.
const maxCursorFileBytes = 2 << 20

// readCursorFile returns "" if the file does not exist. It also finds out that the file cannot
// be replaced, before changes are printed that the next run would print again.
func readCursorFile(path string) (string, error) {
	info, err := os.Lstat(path)
	switch {
	case path == "" || path == "-" || strings.HasSuffix(path, ".gz"):
		return "", errors.New("name a file that does not end in .gz")
	case err == nil && !info.Mode().IsRegular():
		return "", fmt.Errorf("%s is not a regular file; name one", path)
	}
	probe, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.partial")
	if err == nil {
		err = cmp.Or(probe.Close(), os.Remove(probe.Name()))
	}
	if err != nil {
		return "", fmt.Errorf("%w; use a directory that exists and that you can write", err)
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // it was only read
	cursor, err := onlyLine(io.LimitReader(f, maxCursorFileBytes))
	if err != nil {
		return "", fmt.Errorf("%s: %w; put one cursor in it, or remove it to start at --from", path, err)
	}
	return cursor, nil
}

// onlyLine refuses an empty input too: starting anew would skip changes without a word.
func onlyLine(in io.Reader) (string, error) {
	lines, err := csvio.NewLines(in, maxCursorFileBytes, nil)
	if err != nil {
		return "", err
	}
	line, err := lines.Next()
	if errors.Is(err, io.EOF) || err == nil && strings.TrimSpace(line.Text) == "" {
		return "", errors.New("it is empty")
	} else if err != nil {
		return "", err
	}
	if _, err := lines.Next(); !errors.Is(err, io.EOF) {
		return "", errors.New("it has several lines")
	}
	return strings.TrimSpace(line.Text), nil
}

// writeCursorFile replaces the file atomically. If the output is a file, it reaches the disk
// first, so that no crash leaves the cursor ahead of it.
func writeCursorFile(path, cursor string, output io.Writer) error {
	if f, ok := output.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			if err := f.Sync(); err != nil {
				return fmt.Errorf("writing the output: %w", err)
			}
		}
	}
	err := outfile.Write(path, nil, func(w io.Writer) error {
		_, err := io.WriteString(w, cursor+"\n")
		return err
	})
	if err != nil {
		return fmt.Errorf("--cursor-file: %w; the next run prints the last changes again", err)
	}
	return nil
}
