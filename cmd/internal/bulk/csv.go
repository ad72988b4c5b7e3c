package bulk

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/csvio"
	"github.com/keelstate/keelstate/keygroup"
)

// How an import reads text cells. Without a choice it refuses those in doubt.
const (
	TextKeep     = "keep"
	TextTrim     = "trim"
	TextUnescape = "unescape"
)

// Dialect says how a file is written, where that cannot be detected.
type Dialect struct {
	Encoding encoding.Encoding
	// Names are the columns of a file without a header.
	Names     []string
	Separator rune
	Quotes    csvio.Quotes
	Text      string
	// Decimal is the decimal mark, a point or a comma. The other one then separates thousands.
	Decimal byte
}

var totalRow = regexp.MustCompile(`(?i)^\W*(grand total|totals?|sum)[:" ]*[,;|\t]`)

type csvRow struct {
	csvio.Record
	at      map[string]int // positions in Raw, -1 for an optional column that is absent
	text    string
	numbers numbers
}

func (r *csvRow) filled(column string) bool {
	at, ok := r.at[column]
	return ok && at >= 0 && r.Raw[at] != "" && (r.text != TextTrim || r.Field(at) != "")
}

func (r *csvRow) value(column string, t keel.Type) (any, error) {
	cell, trimmed := r.Raw[r.at[column]], r.Field(r.at[column])
	switch {
	case !utf8.ValidString(cell):
		return nil, errEncoding
	case t == keygroup.Float64 || t == keygroup.Int64 || t == keygroup.Int32:
		plain, err := r.numbers.plain(r.Record, r.at[column], t == keygroup.Float64)
		if err != nil {
			return nil, err
		}
		cell = plain
	case t != keygroup.String && t != keygroup.Bytes && t != keygroup.JSON:
		cell = csvio.Unescape(trimmed)
	case r.text == TextKeep:
	case r.text == TextTrim:
		cell = trimmed
	case r.text == TextUnescape:
		cell = csvio.Unescape(cell)
	case cell != trimmed:
		return nil, fmt.Errorf("%.40q has spaces around it; choose --text trim or --text keep", cell)
	case cell != csvio.Unescape(cell):
		return nil, fmt.Errorf("%.40q looks escaped by keelctl export; choose --text unescape or --text keep", cell)
	}
	return fromText(t, cell)
}

func (r *csvRow) plainText(column string) string { return r.Field(r.at[column]) }

func (r *csvRow) member(column string) (string, error) {
	v, err := r.value(column, keygroup.String)
	return string(appendValue(nil, v)), err
}

func (r *csvRow) item(d *keel.Declaration, c Columns, nulls bool) (it keel.RawItem, err error) {
	if r.text != TextKeep && !slices.ContainsFunc(c.Key, r.filled) {
		return it, errors.New("the key is empty; remove the row, or allow it with --text keep")
	}
	if it, err = c.keys(r, d, r.filled(c.namespace())); err != nil {
		return it, err
	}
	if nulls && r.filled("null") {
		null, err := r.value("null", keygroup.Bool)
		if it.Null = null == true; err != nil || it.Null && slices.ContainsFunc(c.Value, r.filled) {
			return it, errors.New(`"null" must be false, or true beside an empty value`)
		}
	}
	if !it.Null {
		it.Value, err = c.value(r, d)
	}
	return it, err
}

// isExportHeader says that keelctl export wrote the file, which quotes correctly.
func isExportHeader(header string) bool {
	return slices.ContainsFunc([]keel.Kind{keel.KindValue, keel.KindMap, keel.KindAggregating}, func(k keel.Kind) bool {
		return csvHeader(keel.Declaration{Kind: k}) == header+"\n"
	})
}

func (f Dialect) open(in io.Reader, names []string) (*csvio.Reader, error) {
	table, err := csvio.Options{Encoding: f.Encoding, Names: f.Names, Separator: f.Separator, Quotes: f.Quotes,
		WellFormed: isExportHeader, KeepCRLF: true, Unpad: f.Text == ""}.NewReader(in, names, maxLineBytes)
	switch bad, ok := errors.AsType[*csvio.LineError](err); {
	case !ok:
		return table, err
	case bad.Quoting:
		return nil, withQuotesHint(err)
	case len(f.Names) > 0:
		return nil, fmt.Errorf("%w; name every column in --columns, and give --separator", err)
	case !utf8.ValidString(bad.Source) || strings.Contains(bad.Source, "\x00"):
		return nil, fmt.Errorf("%w; %w", err, errEncoding)
	}
	return nil, fmt.Errorf("%w; name your columns with --key-column and --value-column, or those of a file without a header with --columns", err)
}

// csvRecords also returns the header, if the file has one.
func csvRecords(in io.Reader, d keel.Declaration, c Columns, f Dialect, note func(string)) (_ records, headerText string, _ error) {
	c, err := c.resolve(d)
	if err != nil {
		return nil, "", err
	}
	names := slices.Concat(c.Key, c.UserKey, c.Value)
	if c.Namespace != "" {
		names = append(names, c.Namespace)
	}
	table, err := f.open(in, names)
	if err != nil {
		return nil, "", err
	}
	header, rows := table.Header(), &lookahead{table: table}
	if header.Titled {
		note(fmt.Sprintf("the header is line %d; the lines above it are not imported", header.Line))
	}
	if len(f.Names) == 0 {
		headerText = header.Text
	}
	r := &csvRow{at: map[string]int{}, text: f.Text, numbers: numbers{decimal: f.Decimal, separator: header.Separator, rows: rows, exported: isExportHeader(header.Text)}}
	for i, name := range names {
		r.at[name] = i
	}
	for _, name := range []string{c.namespace(), "null"} {
		if !slices.Contains(names, name) {
			r.at[name] = table.Optional(name)
		}
	}
	nulls := d.Kind == keel.KindMap && !slices.Contains(names, "null")
	return func() (it keel.RawItem, _ int64, err error) {
		last := r.Record
		if r.Record, err = rows.next(); err != nil {
			if errors.Is(err, io.EOF) && totalRow.MatchString(last.Text) {
				note(fmt.Sprintf("line %d looks like a spreadsheet's total, and is read as a record", last.Line))
			}
			return it, 0, withQuotesHint(err)
		}
		if (f.Text == "" || f.Text == TextTrim) && sameRow(r.Source, header.Text) {
			return it, 0, r.Refuse("it repeats the header; remove it, or import it with --text keep")
		}
		if it, err = r.item(&d, c, nulls); err != nil {
			bad := r.Refuse(err.Error())
			if errors.As(err, new(fileError)) {
				bad.Source = ""
			}
			return it, 0, bad
		}
		return it, r.Line, nil
	}, headerText, nil
}

func sameRow(row, header string) bool {
	return strings.ReplaceAll(strings.TrimPrefix(row, "\ufeff"), "\r\n", "\n") == strings.TrimPrefix(header, "\ufeff")
}

func withQuotesHint(err error) error {
	if bad, ok := errors.AsType[*csvio.LineError](err); ok && bad.Quoting {
		bad.Reason += "; if the file's quotation marks are text, add --quotes none"
		if bad.Source == "" {
			bad.Reason += ", else --quotes csv"
		}
	}
	return err
}

// csvWriter formats the rows of one state.
type csvWriter struct {
	verbatim bool
	escaped  int64
}

// csvHeader names a result differently from a value, since it cannot be imported as one.
func csvHeader(d keel.Declaration) string {
	switch {
	case d.Kind == keel.KindMap:
		return "key,namespace,userKey,value,null\n"
	case d.Kind == keel.KindAggregating && d.Function != keel.ClientFunction:
		return "key,namespace,result\n"
	}
	return "key,namespace,value\n"
}

// cell formats a value. An empty one is escaped where an empty cell means something else.
func (w *csvWriter) cell(t keel.Type, v any, mayBeEmpty bool) string {
	text := keygroup.FormatText(t, v)
	if f, ok := v.(float64); ok && !math.IsInf(f, 0) {
		return floatText(f)
	}
	if t == keygroup.Int32 || t == keygroup.Int64 || text == "" && mayBeEmpty {
		return text
	}
	if escaped := csvio.Escape(text); escaped != text && (!w.verbatim || text == "") {
		text = escaped
		w.escaped++
	}
	return csvio.Quote(text)
}

func (w *csvWriter) appendItem(dst []byte, d *keel.Declaration, it keel.RawItem) (_ []byte, err error) {
	cell := func(t keel.Type, b []byte, mayBeEmpty bool) string {
		v, bad := keygroup.Decode(t, b)
		err = cmp.Or(err, bad)
		return w.cell(t, v, mayBeEmpty)
	}
	cells := []string{cell(d.KeyType, it.Key, false), ""}
	if name, set := it.Namespace.Bytes(); set {
		cells[1] = cell(keygroup.Bytes, name, false)
	}
	switch {
	case it.Accumulator != nil && it.Value == nil:
		return dst, fmt.Errorf("the result of key %s does not fit its type; export the state as JSON Lines", cells[0])
	case it.Null:
		cells = append(cells, cell(d.UserKeyType, it.UserKey, true), "", "true")
	case d.Kind == keel.KindMap:
		cells = append(cells, cell(d.UserKeyType, it.UserKey, true), cell(d.ValueType, it.Value, true), "false")
	default:
		cells = append(cells, cell(keel.ResultType(d.Function, d.ValueType), it.Value, true))
	}
	return append(append(dst, strings.Join(cells, ",")...), '\n'), err
}
