package csvio

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// Reader reads named columns of a table. It detects gzip, UTF-16 with a byte order
// mark, the line end and the separator (comma, semicolon, tab or bar). It skips
// titles above the header and rows without content.
type Reader struct {
	// KeepCRLF keeps CRLF inside a quoted field. Otherwise it becomes LF.
	KeepCRLF bool

	lines     *lineReader
	header    Header
	separator rune
	columns   []int // where the wanted columns are
	width     int   // fields of the header
	named     int   // the same without unnamed ones at its end
}

// Record is one row.
type Record struct {
	// Line is the physical line on which the row begins, from 1. Text is that line.
	Line int64
	Text string
	// Raw holds the wanted columns in the order asked for, with their spaces.
	Raw []string
}

// Field returns a wanted column without surrounding spaces.
func (r Record) Field(i int) string { return trim(r.Raw[i]) }

// Refuse returns the error for a row whose content the caller cannot use.
func (r Record) Refuse(reason string) *LineError {
	return line{number: r.Line, text: r.Text}.refuse(reason)
}

// LineError is a line that cannot be used.
type LineError struct {
	Line   int64
	Text   string // its beginning, if it is long
	Reason string
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %s: %q", e.Line, e.Reason, e.Text) }

func (l line) refuse(reason string) *LineError {
	return &LineError{Line: l.number, Text: l.text[:min(len(l.text), 200)], Reason: reason}
}

// NewReader reads up to the header that has the columns, in any order and among
// others. Memory use is proportional to maxRowBytes.
func NewReader(in io.Reader, columns []string, maxRowBytes int) (*Reader, error) {
	lines, err := newLineReader(in, maxRowBytes)
	if err != nil {
		return nil, err
	}
	r := &Reader{lines: lines}
	if err := r.findHeader(columns); err != nil {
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
		if l.long {
			return Record{}, l.refuse(fmt.Sprintf("longer than %d bytes", r.lines.size))
		}
		fields, err := r.split(l.text)
		if errors.Is(err, csv.ErrQuote) && oddQuotes(l.text) {
			fields, err = r.continued(l)
		}
		switch {
		case err != nil:
			return Record{}, l.refuse(err.Error())
		case filled(fields) == 0:
			continue
		case !r.fits(fields):
			reason := fmt.Sprintf("%d fields, the header has %d", len(fields), r.width)
			if strings.Contains(l.text, "\r") {
				reason += "; the file mixes CR with other line ends, save it with one kind"
			}
			return Record{}, l.refuse(reason)
		}
		record := Record{Line: l.number, Text: l.text, Raw: make([]string, len(r.columns))}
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

// continued reads the rest of a row with a line break in a quoted field. If that
// gives no valid row, the quote was a stray one and the lines are put back.
func (r *Reader) continued(last line) ([]string, error) {
	var taken []line
	for text := []byte(last.text); len(text) < r.lines.size; {
		l, err := r.lines.next()
		if err != nil {
			break // next returns it again
		}
		if r.KeepCRLF && last.crlf {
			text = append(text, "\r\r"...) // encoding/csv removes one
		}
		taken, last = append(taken, l), l
		text = append(append(text, '\n'), l.text...)
		if oddQuotes(l.text) {
			if fields, err := r.split(string(text)); err == nil && len(text) < r.lines.size && r.fits(fields) {
				return fields, nil
			}
			break
		}
	}
	r.lines.putBack(taken...)
	return nil, csv.ErrQuote
}

func oddQuotes(text string) bool { return strings.Count(text, `"`)%2 == 1 }

// paddedField is a quoted field with the spaces around its quotes.
var paddedField = regexp.MustCompile(` *("(?:[^"]|"")*") *`)

// split parses one row. Rows without quotes, the usual ones, need no parser.
func (r *Reader) split(text string) ([]string, error) {
	if !strings.Contains(text, `"`) {
		return strings.Split(text, string(r.separator)), nil
	}
	fields, err := r.parse(text)
	if err != nil {
		return r.parse(paddedField.ReplaceAllString(text, "$1"))
	}
	return fields, nil
}

func (r *Reader) parse(text string) ([]string, error) {
	parser := csv.NewReader(strings.NewReader(text))
	parser.Comma = r.separator
	fields, err := parser.Read()
	var syntax *csv.ParseError
	if errors.As(err, &syntax) {
		return nil, syntax.Err
	}
	return fields, err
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
