package csvio

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
)

// line is a physical line without its end.
type line struct {
	number int64
	text   string
	long   bool // text is only its beginning
	crlf   bool // it ended in CRLF
}

// lineReader cuts the input into lines of bounded length. encoding/csv alone would
// buffer the rest of the input after one stray quote.
type lineReader struct {
	in     *bufio.Reader
	size   int
	number int64
	ahead  []line // read and put back
	err    error  // that ended the input
	// decoded says that an encoding was given, whose decoder replaces invalid bytes.
	decoded bool
}

func newLineReader(r io.Reader, size int, enc encoding.Encoding) (*lineReader, error) {
	l := &lineReader{in: bufio.NewReaderSize(r, size), size: size}
	if string(l.peek(2)) == "\x1f\x8b" {
		gz, err := gzip.NewReader(l.in)
		if err != nil {
			return nil, fmt.Errorf("opening the gzip input: %w", err)
		}
		l.in = bufio.NewReaderSize(gz, size)
	}
	if mark := string(l.peek(2)); mark == "\xff\xfe" || mark == "\xfe\xff" {
		l.in = bufio.NewReaderSize(unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder().Reader(l.in), size)
	} else if enc != nil && string(l.peek(3)) != "\ufeff" {
		l.in, l.decoded = bufio.NewReaderSize(enc.NewDecoder().Reader(l.in), size), true
	}
	if string(l.peek(4)) == "PK\x03\x04" {
		return nil, errors.New("the input is a ZIP archive or a spreadsheet workbook; save it as CSV")
	}
	if l.endsInCR() {
		l.in = bufio.NewReaderSize(&crReader{in: l.in}, size)
	}
	return l, nil
}

func (l *lineReader) peek(n int) []byte {
	b, err := l.in.Peek(n)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
		l.err = fmt.Errorf("reading the input: %w", err)
	}
	return b
}

// endsInCR says that the first line ends in a carriage return alone. Only then does
// one end a line, so that line numbers of other files are those that an editor shows.
func (l *lineReader) endsInCR() bool {
	const wrappedBytes = 4 << 10 // so far, a line feed within quotation marks is taken for part of a cell
	for n, quoted := 1, false; ; n++ {
		b := l.peek(n)
		if len(b) < n || b[n-1] == '\n' && (!quoted || n > wrappedBytes || b[n-2] == '\r') {
			return false
		}
		quoted = quoted != (b[n-1] == '"')
		if b[n-1] != '\r' && bytes.HasSuffix(b[:n-1], []byte{'\r'}) {
			return true
		}
	}
}

// next returns the next line, or io.EOF.
func (l *lineReader) next() (line, error) {
	if len(l.ahead) > 0 {
		first := l.ahead[0]
		l.ahead = l.ahead[1:]
		return first, nil
	}
	if l.err != nil {
		return line{}, l.err
	}
	raw, err := l.in.ReadSlice('\n')
	text, long := string(raw), errors.Is(err, bufio.ErrBufferFull)
	for errors.Is(err, bufio.ErrBufferFull) {
		_, err = l.in.ReadSlice('\n')
	}
	if l.err = err; err != nil && !errors.Is(err, io.EOF) {
		text, l.err = "", fmt.Errorf("reading the input after line %d: %w", l.number, err)
	}
	if text == "" {
		return line{}, l.err
	}
	l.number++
	return line{l.number, strings.TrimSuffix(strings.TrimSuffix(text, "\n"), "\r"), long, strings.HasSuffix(text, "\r\n")}, nil
}

// check refuses a line that was not read as it is written.
func (l *lineReader) check(got line) *LineError {
	switch {
	case got.long:
		return got.refuse(fmt.Sprintf("longer than %d bytes", l.size))
	case l.decoded && strings.ContainsRune(got.text, '\ufffd'):
		bad := got.refuse("it has bytes that the given encoding lacks; name the file's encoding")
		bad.Source = ""
		return bad
	}
	return nil
}

func (l *lineReader) putBack(lines ...line) { l.ahead = append(lines, l.ahead...) }

// Lines reads text that is not a table, with the encodings and line ends of Reader.
type Lines struct{ lines *lineReader }

// NewLines returns a reader of lines of up to maxBytes. enc is as in Options.
func NewLines(in io.Reader, maxBytes int, enc encoding.Encoding) (Lines, error) {
	lines, err := newLineReader(in, maxBytes, enc)
	return Lines{lines}, err
}

// Next returns the next line that is not blank, without columns, or io.EOF.
func (r Lines) Next() (Record, error) {
	for {
		l, err := r.lines.next()
		if bad := r.lines.check(l); bad != nil {
			return Record{}, bad
		}
		if text := trim(l.text); text != "" || err != nil {
			return Record{Line: l.number, Text: text, Source: l.text}, err
		}
	}
}

// crReader turns CR and CRLF into LF.
type crReader struct {
	in      io.Reader
	afterCR bool
}

func (r *crReader) Read(p []byte) (int, error) {
	n, err := r.in.Read(p)
	out := p[:0]
	for _, c := range p[:n] {
		if c == '\r' {
			out = append(out, '\n')
		} else if c != '\n' || !r.afterCR {
			out = append(out, c)
		}
		r.afterCR = c == '\r'
	}
	return len(out), err
}
