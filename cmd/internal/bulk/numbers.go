package bulk

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/internal/csvio"
)

// How far an import reads ahead to learn what the marks of a column mean.
const (
	aheadRows  = 10_000
	aheadBytes = 4 << 20
)

// lookahead is a table whose next rows can be seen before their turn.
type lookahead struct {
	table *csvio.Reader
	queue []queuedRow
}

type queuedRow struct {
	row csvio.Record
	err error
}

func (l *lookahead) next() (csvio.Record, error) {
	if len(l.queue) == 0 {
		return l.table.Next()
	}
	first := l.queue[0]
	l.queue = l.queue[1:]
	return first.row, first.err
}

// coming yields the readable ones of the next rows.
func (l *lookahead) coming() iter.Seq[csvio.Record] {
	return func(yield func(csvio.Record) bool) {
		for i, size := 0, 0; i < aheadRows && size < aheadBytes; i++ {
			if i == len(l.queue) {
				row, err := l.table.Next()
				l.queue = append(l.queue, queuedRow{row, err})
			}
			q := l.queue[i]
			if bad, ok := skippable(q.err); ok {
				size += len(bad.Source)
			} else if size += len(q.row.Source); q.err != nil || !yield(q.row) {
				return
			}
		}
	}
}

// numbers reads the numbers of a table. A mark that can separate thousands or decimals,
// as in 1.200, takes the role that it has in the other values of its column.
type numbers struct {
	decimal   byte // as given; 0 if not
	separator rune
	rows      *lookahead
	columns   map[int]*columnMarks
	// commas says that some column has decimal commas.
	commas bool
	// exported says that keelctl export wrote the file, in which a cell such as "1,5" is text.
	exported bool
}

// fileError is a doubt about the whole file, which skipping the row would hide.
type fileError struct{ error }

// columnMarks is what the values of a column have shown.
type columnMarks struct {
	// point and comma say that a value has, or its groups imply, that decimal mark.
	point, comma bool
	// seen holds the marks that appeared in a certain role.
	seen        []byte
	lookedAhead bool
	// used is the decimal mark by which an unsure value was read.
	used byte
}

// decimalOf returns the decimal mark that a number has or implies, or 0.
func decimalOf(n csvio.Number) byte {
	if n.Group != 0 {
		return otherMark(n.Group)
	}
	return n.Decimal
}

func otherMark(mark byte) byte { return '.' + ',' - mark }

func markName(mark byte) string {
	if mark == '.' {
		return "point"
	}
	return "comma"
}

func (c *columnMarks) learn(n csvio.Number) {
	c.point, c.comma = c.point || decimalOf(n) == '.', c.comma || decimalOf(n) == ','
	for _, mark := range []byte{n.Decimal, n.Group} {
		if mark != 0 && !slices.Contains(c.seen, mark) {
			c.seen = append(c.seen, mark)
		}
	}
}

func numberAt(row csvio.Record, at int) csvio.Number {
	return csvio.ReadNumber(csvio.Unescape(row.Field(at)))
}

// plain returns a cell without group marks and with a decimal point.
func (s *numbers) plain(row csvio.Record, at int, float bool) (string, error) {
	if float {
		s.noteCommas(row)
	}
	n := numberAt(row, at)
	if n.Unsure == 0 && decimalOf(n) == 0 {
		return n.Text, nil
	}
	c := s.columns[at]
	if c == nil {
		if c = new(columnMarks); s.columns == nil {
			s.columns = map[int]*columnMarks{}
		}
		s.columns[at] = c
	}
	if n.Unsure == 0 {
		switch has := decimalOf(n); {
		case s.decimal != 0 && has != s.decimal && (float || n.Group != 0):
			return "", fmt.Errorf("%.40q has a point or comma that does not fit --decimal-%s; write it like 1234%c5", row.Field(at), markName(s.decimal), s.decimal)
		case s.decimal == 0 && c.used != 0 && has != c.used:
			return "", fileError{fmt.Errorf("%.40q shows a decimal %s, but earlier values of its column were read with a decimal %s; "+
				"correct it, or start over with --decimal-%[2]s", row.Field(at), markName(has), markName(c.used))}
		}
		c.learn(n)
		return n.Text, nil
	}
	decimal := s.decimal
	if decimal == 0 {
		s.lookAhead(c, row, at)
		if decimal = s.infer(c, n.Unsure, float); decimal == 0 {
			return "", fileError{fmt.Errorf("%.40q is ambiguous: add --decimal-%s if it means %s, or --decimal-%s if it means %s", row.Field(at),
				markName(otherMark(n.Unsure)), n.Thousands(), markName(n.Unsure), strings.TrimSuffix(strings.TrimRight(n.Text, "0"), "."))}
		}
		c.used = decimal
	}
	if decimal != n.Unsure {
		return n.Thousands(), nil
	}
	return n.Text + "0", nil // a fourth decimal leaves no doubt
}

func (s *numbers) noteCommas(row csvio.Record) {
	s.commas = s.commas || !s.exported && s.decimal == 0 && slices.ContainsFunc(row.All, func(cell string) bool {
		return len(cell) < 64 && strings.Contains(cell, ",") && csvio.ReadNumber(strings.TrimSpace(cell)).Decimal == ','
	})
}

func (s *numbers) lookAhead(c *columnMarks, row csvio.Record, at int) {
	if c.lookedAhead {
		return
	}
	c.lookedAhead = true
	look := func(row csvio.Record) {
		c.learn(numberAt(row, at))
		s.noteCommas(row)
	}
	look(row)
	for row := range s.rows.coming() {
		look(row)
	}
}

// infer returns the decimal mark by which to read an unsure one, or 0.
func (s *numbers) infer(c *columnMarks, unsure byte, float bool) byte {
	switch shown := c.point != c.comma && slices.Contains(c.seen, unsure); {
	case shown && c.point:
		return '.'
	case shown:
		return ','
	case float && unsure == '.' && !c.comma && (c.point || s.separator != ';' && !s.commas):
		return '.' // as programs write it; semicolons come with decimal commas
	}
	return 0
}
