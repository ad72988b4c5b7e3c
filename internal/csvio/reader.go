package csvio

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/encoding"
)

// Options say what cannot be detected. The zero value reads UTF-8 with a header.
type Options struct {
	// Encoding is that of a file without a byte order mark.
	Encoding encoding.Encoding
	// Names are the columns of a file without a header.
	Names     []string
	Separator rune
	Quotes    Quotes
	// WellFormed recognizes the header of a program that quotes correctly.
	WellFormed func(header string) bool
	// KeepCRLF keeps CRLF inside a quoted field. Otherwise it becomes LF.
	KeepCRLF bool
	// Unpad removes the spaces at separators, if the header has one after each.
	Unpad bool
}

// Reader reads named columns of a table. It detects gzip, UTF-16 with a byte order
// mark, the line end and the separator (comma, semicolon, tab or bar). It skips
// titles above the header and rows without content.
type Reader struct {
	options   Options
	lines     *lineReader
	header    Header
	names     []string
	separator rune
	columns   []int // where the wanted columns are
	width     int   // fields of the header
	named     int   // the same without unnamed ones at its end

	spaceBefore, spaceAfter bool // a separator is padded
}

// Record is one row.
type Record struct {
	// Line is the physical line on which the row begins, from 1. Text is that line.
	Line int64
	Text string
	// Raw holds the wanted columns in the order asked for, with their spaces.
	Raw []string
	// All holds every column, and Source every line of the row.
	All    []string
	Source string
}

// Field returns a wanted column without surrounding spaces.
func (r Record) Field(i int) string { return trim(r.Raw[i]) }

// Refuse returns the error for a row whose content the caller cannot use.
func (r Record) Refuse(reason string) *LineError {
	bad := line{number: r.Line, text: r.Text}.refuse(reason)
	bad.Source = r.Source
	return bad
}

// LineError is a line that cannot be used.
type LineError struct {
	Line   int64
	Text   string // its beginning, if it is long
	Reason string
	// Source is the whole row. It is empty if the row is too long or its end is uncertain.
	Source string
	// Quoting says that other Options.Quotes may read the row.
	Quoting bool
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %s: %q", e.Line, e.Reason, e.Text) }

func (l line) refuse(reason string) *LineError {
	bad := &LineError{Line: l.number, Text: l.text[:min(len(l.text), 200)], Reason: reason}
	if !l.long {
		bad.Source = l.text
	}
	return bad
}

// NewReader reads up to the header that has the columns, in any order and among
// others. Memory use is proportional to maxRowBytes.
func NewReader(in io.Reader, columns []string, maxRowBytes int) (*Reader, error) {
	return Options{}.NewReader(in, columns, maxRowBytes)
}

// NewReader is the function NewReader with options.
func (o Options) NewReader(in io.Reader, columns []string, maxRowBytes int) (*Reader, error) {
	lines, err := newLineReader(in, maxRowBytes, o.Encoding)
	if err != nil {
		return nil, err
	}
	r := &Reader{options: o, lines: lines}
	begin := r.findHeader
	if len(o.Names) > 0 {
		begin = r.useNames
	}
	if err := begin(columns); err != nil {
		return nil, err
	}
	return r, nil
}

// Header returns the header that was found.
func (r *Reader) Header() Header { return r.header }

// Next returns the next row, or io.EOF. After a *LineError it may be called again.
func (r *Reader) Next() (Record, error) {
	for {
		l, err := r.nonEmpty()
		if err != nil {
			return Record{}, err
		}
		if bad := r.lines.check(l); bad != nil {
			return Record{}, bad
		}
		record := Record{Line: l.number, Text: l.text, Source: l.text, Raw: make([]string, len(r.columns))}
		fields, q := r.split(l.text)
		if q == quoteOpen {
			var bad *LineError
			if fields, record.Source, bad = r.continued(l); bad != nil {
				return Record{}, bad
			}
		}
		switch {
		case q == quoteStray:
			bad := l.refuse("a cell has text outside its quotation marks")
			bad.Quoting = true
			return Record{}, bad
		case filled(fields) == 0:
			continue
		case !r.fits(fields):
			reason := fmt.Sprintf("%d fields, the header has %d", len(fields), r.width)
			if strings.Contains(l.text, "\r") {
				reason += "; the file mixes CR with other line ends, save it with one kind"
			}
			return Record{}, l.refuse(reason)
		}
		record.All = fields
		for i, at := range r.columns {
			record.Raw[i] = fields[at]
		}
		return record, nil
	}
}

func (r *Reader) nonEmpty() (line, error) {
	for {
		if l, err := r.lines.next(); err != nil || l.text != "" {
			return l, err
		}
	}
}

// fits says that a row has the header's fields, apart from separators at its end.
// Extra ones count only after a wanted column: after one that may be empty they can
// as well come from an unquoted separator in a value.
func (r *Reader) fits(fields []string) bool {
	if len(fields) > r.width {
		return filled(fields) <= r.named && slices.Contains(r.columns, r.named-1)
	}
	return len(fields) >= r.named
}

// filled is the number of fields without the blank ones at the end.
func filled(fields []string) int {
	n := len(fields)
	for n > 0 && trim(fields[n-1]) == "" {
		n--
	}
	return n
}

func trim(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' })
}
