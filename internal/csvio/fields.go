package csvio

import (
	"fmt"
	"slices"
	"strings"
)

// Quotes says what a quotation mark at the start of a cell means.
type Quotes string

const (
	// QuotesDetect is QuotesCSV, but refuses a quoted cell whose lines could as well be rows.
	QuotesDetect Quotes = ""
	// QuotesCSV starts a quoted cell, as in RFC 4180.
	QuotesCSV Quotes = "csv"
	// QuotesNone makes it part of the text.
	QuotesNone Quotes = "none"
)

// quoting is the outcome of splitting a row.
type quoting int

const (
	wellQuoted quoting = iota
	quoteOpen          // the text ends inside a quoted cell
	quoteStray         // text follows a closing quote, or the cell is a formula such as ="007"
)

// split parses one row. A quotation mark inside an unquoted cell is text.
func (r *Reader) split(text string) (fields []string, _ quoting) {
	separator := string(r.separator)
	quoted := r.options.Quotes != QuotesNone && strings.Contains(text, `"`)
	if quoted {
		text = strings.TrimSuffix(text, "\r")
	}
	fields = make([]string, 0, r.width)
	for more := true; more; {
		var field string
		switch start := strings.TrimLeft(text, " "); {
		case quoted && strings.HasPrefix(start, `="`):
			return nil, quoteStray
		case quoted && strings.HasPrefix(start, `"`):
			end := closingQuote(start[1:])
			if end < 0 {
				return fields, quoteOpen
			}
			field = strings.ReplaceAll(start[1:1+end], `""`, `"`)
			if text, more = strings.CutPrefix(strings.TrimLeft(start[2+end:], " "), separator); !more && text != "" {
				return nil, quoteStray
			}
		default:
			field, text, more = strings.Cut(text, separator)
			if r.spaceAfter && len(fields) > 0 {
				field = strings.TrimLeft(field, " ")
			}
			if r.spaceBefore {
				field = strings.TrimRight(field, " ")
			}
		}
		fields = append(fields, field)
	}
	return fields, wellQuoted
}

// closingQuote returns the position of the first quote that is not doubled, or -1.
func closingQuote(text string) int {
	for i := 0; i < len(text); i++ {
		if text[i] == '"' {
			if i++; i == len(text) || text[i] != '"' {
				return i - 1
			}
		}
	}
	return -1
}

// continued reads the rest of a row with a line break in a quoted cell. If that gives no
// valid row, the quote was a stray one and the lines are put back.
func (r *Reader) continued(first line) (fields []string, source string, _ *LineError) {
	lines, closed := []line{first}, int64(0)
	for text := []byte(first.text); len(text) < r.lines.size; {
		l, err := r.lines.next()
		if err != nil {
			break // next returns it again
		}
		if r.options.KeepCRLF && lines[len(lines)-1].crlf {
			text = append(text, '\r')
		}
		lines, text = append(lines, l), append(append(text, '\n'), l.text...)
		if closingQuote(l.text) < 0 {
			continue
		}
		fields, q := r.split(string(text))
		if q == quoteOpen && len(fields) < r.width {
			continue
		}
		if q != wellQuoted || len(text) >= r.lines.size {
			break
		}
		if !r.fits(fields) {
			closed = l.number
			break
		}
		for _, l := range lines[1:] {
			if bad := r.lines.check(l); bad != nil {
				return nil, "", bad
			}
		}
		if r.options.Quotes == QuotesDetect && r.couldBeRows(lines) {
			return nil, "", ambiguous(lines)
		}
		return fields, string(text), nil
	}
	r.lines.putBack(lines[1:]...)
	bad := first.refuse("a quote opens a cell, and nothing closes it")
	if bad.Quoting = true; closed != 0 { // skipping only the first line could turn the cell's other lines into rows
		bad.Source, bad.Reason = "", fmt.Sprintf("a quoted cell ends on line %d, and its row does not have the header's %d fields", closed, r.width)
	}
	return nil, "", bad
}

// couldBeRows says that the lines of one row are also rows, if quotation marks are text.
func (r *Reader) couldBeRows(lines []line) bool {
	separator := string(r.separator)
	isRow := func(l line) bool { return r.fits(strings.Split(l.text, separator)) }
	switch {
	case r.options.WellFormed != nil && r.options.WellFormed(r.header.Text), !isRow(lines[0]), !isRow(lines[len(lines)-1]):
		return false
	case r.separator == '\t': // rare in text
		return true
	}
	// Prose has a space after each comma, and only a program that quotes doubles quotation marks.
	spaced := strings.Contains(r.header.Text, separator+" ")
	rows, others := 0, 0
	for _, l := range lines[1:] {
		if isRow(l) && (spaced || strings.Count(l.text, separator+" ") < strings.Count(l.text, separator)) {
			rows++
		} else if trim(l.text) != "" {
			others++
		}
	}
	doubled := func(l line) bool { return strings.Contains(l.text, `""`) }
	return rows > others && !slices.ContainsFunc(lines, doubled)
}

func ambiguous(lines []line) *LineError {
	bad := lines[0].refuse(fmt.Sprintf("the quotation marks on this line and on line %d are ambiguous: "+
		"they enclose one cell, or they are text and each line is a row", lines[len(lines)-1].number))
	bad.Source, bad.Quoting = "", true
	return bad
}
