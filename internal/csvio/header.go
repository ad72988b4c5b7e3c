package csvio

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

const (
	separators = ",;\t|"
	// maxTitleLines is how many lines with text may come before the header.
	maxTitleLines = 100
	// maxWrappedLines is how many line breaks the cells of a header may have.
	maxWrappedLines = 1000
)

// Header is the line that names the columns.
type Header struct {
	Line int64
	// Text is the header as written. Below is the first line after it that is not empty.
	Text, Below string
	// Titled says that other text comes before it.
	Titled    bool
	Separator rune
}

func (r *Reader) candidates() string {
	if r.options.Separator != 0 {
		return string(r.options.Separator)
	}
	return separators
}

// useNames takes the separator that cuts the first row into as many fields as there are names.
func (r *Reader) useNames(columns []string) error {
	names := r.options.Names
	for _, c := range columns {
		if len(find(names, c)) != 1 {
			return fmt.Errorf("the given columns must name %q once (needed: %s)", c, strings.Join(columns, ", "))
		}
	}
	first, err := r.nonEmpty()
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	first.text = strings.TrimPrefix(first.text, "\ufeff")
	fitting := []rune(r.candidates())
	if err == nil && len(fitting) > 1 && len(names) > 1 {
		fitting = slices.DeleteFunc(fitting, func(separator rune) bool {
			r.separator = separator
			whole, _ := r.wrapped(first)
			fields, q := r.split(whole.text)
			return q == wellQuoted && (len(fields) < len(names) || filled(fields) > len(names)) || q == quoteStray || len(fields) == 0
		})
		if len(fitting) == 0 {
			return first.refuse(fmt.Sprintf("no separator cuts it into the %d given columns", len(names)))
		} else if len(fitting) > 1 {
			return first.refuse(fmt.Sprintf("the separator may be %q or %q", fitting[0], fitting[1]))
		}
	}
	r.separator = fitting[0]
	r.lines.putBack(first)
	r.header = Header{Text: strings.Join(names, string(r.separator))}
	err = r.useHeader(first, names, columns)
	r.named = r.width
	return err
}

// findHeader takes the first line that names all columns under some separator. If
// there is none, the error is about the line that came closest.
func (r *Reader) findHeader(columns []string) error {
	closest, fewest := &LineError{Line: 1, Reason: "the input is empty, a header is needed"}, len(columns)+1
	for titles := range maxTitleLines + 1 {
		l, err := r.nonEmpty()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		for _, r.separator = range r.candidates() {
			whole, lines := r.wrapped(l)
			names, _ := r.split(strings.TrimPrefix(whole.text, "\ufeff")) // a title need not be CSV
			missing := slices.DeleteFunc(slices.Clone(columns), func(c string) bool { return len(find(names, c)) > 0 })
			if len(missing) == 0 {
				r.header = Header{Line: l.number, Text: whole.text, Titled: titles > 0}
				r.lines.ahead = r.lines.ahead[len(lines)-1:]
				err := r.useHeader(whole, names, columns)
				if err == nil && len(lines) > 1 && r.options.Quotes == QuotesDetect && r.couldBeRows(lines) {
					return ambiguous(lines)
				}
				return err
			}
			if len(missing) < fewest {
				fewest = len(missing)
				closest = whole.refuse(fmt.Sprintf("the header lacks the column %q (needed: %s)",
					missing[0], strings.Join(columns, ", ")))
				if len(lines) > 1 {
					closest.Reason += "; in a name, write a space for a line break"
				}
			}
		}
	}
	return closest
}

// wrapped joins a line with those that continue its quoted cells, and also returns them all. They stay unread.
// If no valid row results, the line stands alone.
func (r *Reader) wrapped(first line) (whole line, lines []line) {
	whole, lines = first, []line{first}
	_, q := r.split(strings.TrimPrefix(first.text, "\ufeff"))
	text := []byte(first.text)
	for q == quoteOpen && len(lines) <= maxWrappedLines && len(text) < r.lines.size {
		l, err := r.lines.next()
		if err != nil {
			break // next returns it again
		}
		lines, text = append(lines, l), append(append(text, '\n'), l.text...)
		if closingQuote(l.text) >= 0 {
			_, q = r.split(strings.TrimPrefix(string(text), "\ufeff"))
		}
	}
	r.lines.putBack(slices.Clone(lines[1:])...)
	if q != wellQuoted || len(text) >= r.lines.size {
		return first, lines[:1]
	}
	whole.text = string(text)
	return whole, lines
}

func (r *Reader) useHeader(l line, names, columns []string) error {
	if l.long {
		return l.refuse(fmt.Sprintf("the header is longer than %d bytes", r.lines.size))
	}
	for _, c := range columns {
		at := find(names, c)
		if len(at) > 1 {
			return l.refuse(fmt.Sprintf("the header has the column %q twice, as columns %d and %d; rename one", c, at[0]+1, at[1]+1))
		}
		r.columns = append(r.columns, at[0])
	}
	r.names, r.width, r.named, r.header.Separator = names, len(names), filled(names), r.separator
	separator := string(r.separator)
	if n := strings.Count(strings.TrimRight(l.text, separator+" "), separator); r.options.Unpad && n > 0 {
		r.spaceAfter = strings.Count(l.text, separator+" ") >= n
		r.spaceBefore = r.spaceAfter && strings.Contains(l.text, " "+separator)
	}
	below, err := r.nonEmpty()
	if err == nil {
		r.header.Below = below.text
		r.lines.putBack(below)
	} else if !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// Optional adds a column to the wanted ones, if the header has it. It returns its
// position in Record.Raw, or -1.
func (r *Reader) Optional(column string) int {
	at := find(r.names, column)
	if len(at) == 0 || slices.Contains(r.columns, at[0]) {
		return -1
	}
	r.columns = append(r.columns, at[0])
	return len(r.columns) - 1
}

var lineBreak = regexp.MustCompile(`\s*[\r\n]\s*`)

func unwrap(name string) string { return lineBreak.ReplaceAllString(name, " ") }

// find returns the positions of a column: exact matches, or else those that differ
// only in letter case and surrounding spaces, or have a line break for a space.
func find(names []string, column string) []int {
	var exact, loose []int
	for i, name := range names {
		if name == column {
			exact = append(exact, i)
		} else if strings.EqualFold(unwrap(trim(name)), unwrap(column)) {
			loose = append(loose, i)
		}
	}
	if len(exact) > 0 {
		return exact
	}
	return loose
}
