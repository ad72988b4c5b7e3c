package job

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/keelstate/keelstate/internal/csvio"
)

// maxLineBytes bounds one line of the input.
const maxLineBytes = 64 << 10

// Row is a flight and where it stands.
type Row struct {
	Line int64 // in the uncompressed input, from 1
	Flight
}

// BadLine is a line that is no flight.
type BadLine struct {
	Line   int64
	Text   string // its beginning, if it is long
	Reason string
}

func (e *BadLine) Error() string {
	return fmt.Sprintf("line %d: %s: %q", e.Line, e.Reason, e.Text)
}

// Reader reads flights from CSV with a header line, in the forms that people and
// spreadsheets save. gzip is recognised by its first bytes.
type Reader struct {
	in     *csvio.Reader
	source string
	// formerSource is the id that the first release gave this input. It differs from
	// source only if a blank row follows the header.
	formerSource string
	// ahead is what comes next, read for the source; nil once it is taken.
	ahead *result
	// rawOrigin is the origin of the last row as it is written.
	rawOrigin string
}

// columns is the number of fields.
const columns = 5

type result struct {
	record csvio.Record
	err    error
}

// NewReader reads the header and the first row.
func NewReader(r io.Reader) (*Reader, error) {
	in, err := csvio.NewReader(r, fields, maxLineBytes)
	if err != nil {
		return nil, asBadLine(err)
	}
	head := in.Header()
	first, err := in.Next()
	var bad *csvio.LineError
	if err != nil && !errors.Is(err, io.EOF) && !errors.As(err, &bad) {
		return nil, err
	}
	return &Reader{in: in, ahead: &result{first, err}, source: sourceID(head, first), formerSource: sourceID(head, csvio.Record{})}, nil
}

// sourceID hashes the beginning of an input. Stored positions hold the result, so it
// must not change. They are line numbers, so title and blank rows, which move the
// rows, make another input.
func sourceID(head csvio.Header, first csvio.Record) string {
	text := head.Text
	if head.Titled {
		text = fmt.Sprintf("%d\n%s", head.Line, text)
	}
	if head.Below != "" {
		text += "\n" + head.Below
	}
	if first.Text != "" && first.Text != head.Below {
		text += fmt.Sprintf("\n%d\n%s", first.Line, first.Text)
	}
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

// SourceID tells inputs apart: it is a hash of the header and the first line, so
// that it stays the same when lines are appended.
func (c *Reader) SourceID() string { return c.source }

// Next returns the next row, io.EOF at the end, a *BadLine for a line that is no
// flight (Next may be called again), and any other error when reading failed.
func (c *Reader) Next() (Row, error) {
	var next result
	if c.ahead != nil {
		next, c.ahead = *c.ahead, nil
	} else {
		next.record, next.err = c.in.Next()
	}
	if next.err != nil {
		return Row{}, asBadLine(next.err)
	}
	var v [columns]string
	for i := range v {
		v[i] = next.record.Field(i)
	}
	f, err := parseFlight(v)
	if err != nil {
		return Row{}, asBadLine(next.record.Refuse(err.Error()))
	}
	c.rawOrigin = next.record.Raw[slices.Index(fields, "origin")]
	return Row{Line: next.record.Line, Flight: f}, nil
}

func asBadLine(err error) error {
	var bad *csvio.LineError
	if errors.As(err, &bad) {
		return &BadLine{Line: bad.Line, Text: bad.Text, Reason: bad.Reason}
	}
	return err
}

// Check reads the whole input and returns the number of rows, or the first
// line that is no flight unless such lines are to be skipped.
func Check(r io.Reader, skipBad bool) (rows int64, err error) {
	c, err := NewReader(r)
	if err != nil {
		return 0, err
	}
	for {
		_, err := c.Next()
		var bad *BadLine
		switch {
		case err == nil:
			rows++
		case err == io.EOF:
			return rows, nil
		case !skipBad || !errors.As(err, &bad):
			return rows, err
		}
	}
}
