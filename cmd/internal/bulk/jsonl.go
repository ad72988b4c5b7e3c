package bulk

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"unicode/utf8"

	"golang.org/x/text/encoding"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/csvio"
	"github.com/keelstate/keelstate/keygroup"
)

var itemFields = []string{"key", "namespace", "userKey", "value", "valueText", "null", "accumulator", "result"}

// jsonReader reads JSON Lines: an export, or a user's own records.
type jsonReader struct {
	lines  csvio.Lines
	export bool
	// hasJobs says that the export is of jobsVersion.
	hasJobs bool
	line    csvio.Record
	fields  object
}

func newJSONReader(in io.Reader, export bool, enc encoding.Encoding) (*jsonReader, error) {
	lines, err := csvio.NewLines(in, maxLineBytes, enc)
	return &jsonReader{lines: lines, export: export}, err
}

func (r *jsonReader) advance() error {
	line, err := r.lines.Next()
	if errors.Is(err, io.EOF) && r.export {
		if r.line.Line == 0 {
			return errors.New("the input is empty; check that the export succeeded")
		}
		return fmt.Errorf(`the export is incomplete: it stops after line %d, without {"end":true}; copy or export it again`, r.line.Line)
	}
	if err != nil {
		return err
	}
	r.line = line
	return r.refuse(r.fields.parse(line.Text))
}

func (r *jsonReader) atHeading() bool {
	return len(r.fields) == 1 && slices.Contains(headingFields, r.fields[0].name)
}

func (r *jsonReader) refuse(err error) error {
	if err == nil {
		return nil
	}
	return r.line.Refuse(err.Error())
}

func (r *jsonReader) member(column string) (string, error) {
	if column == wholeLine {
		return r.line.Text, nil
	}
	text, err := r.fields.find(column)
	if err == nil && text == "" {
		err = errors.New("the field is missing; add it, or name your fields with --key-column and " +
			"--value-column; a nested one is named like data.id or items.0.sku")
	}
	return text, err
}

func (r *jsonReader) plainText(column string) string {
	v, _ := r.value(column, keygroup.String)
	text, _ := v.(string)
	return text
}

func (r *jsonReader) value(column string, t keel.Type) (any, error) {
	text, err := r.member(column)
	if err != nil || t == keygroup.JSON {
		return json.RawMessage(text), err
	}
	return fromJSON(t, text)
}

// records reads up to the end of the input, or to the next heading of an export.
func (r *jsonReader) records(d keel.Declaration, c Columns) (records, error) {
	c, err := c.resolve(d)
	return func() (it keel.RawItem, _ int64, err error) {
		if err := r.advance(); err != nil {
			return it, 0, err
		}
		if r.export && r.atHeading() {
			return it, 0, io.EOF
		}
		if it, err = r.item(&d, c); err != nil && r.fields.has("keelstate") {
			bad := r.line.Refuse("an export names its own states; import it without NAME")
			bad.Source = "" // skipping it would mix the export's states
			return it, 0, bad
		}
		return it, r.line.Line, r.refuse(err)
	}, err
}

func (r *jsonReader) item(d *keel.Declaration, c Columns) (it keel.RawItem, err error) {
	for _, m := range r.fields {
		if r.export && (!slices.Contains(itemFields, m.name) || m.name == "userKey" && len(c.UserKey) == 0) {
			return it, fmt.Errorf("this state has no field %q", m.name)
		}
	}
	// encode reports repeated fields.
	namespace, _ := r.fields.find(c.namespace())
	value, _ := r.fields.find(c.Value[0])
	if it, err = c.keys(r, d, namespace != "null" && (c.Namespace != "" || r.fields.has(c.namespace()))); err != nil {
		return it, err
	}
	special, err := r.specialValue(c)
	switch {
	case err != nil:
	case special.name == "accumulator" && d.Function != "":
		it.Accumulator, err = encode(r, []string{special.name}, keygroup.Bytes, maxValueBytes)
	case special.name == "valueText" && d.ValueType == keygroup.JSON:
		it.Value, err = encode(r, []string{special.name}, keygroup.Bytes, maxValueBytes)
		err = cmp.Or(err, keygroup.Validate(keygroup.JSON, it.Value))
	case d.Kind == keel.KindMap && (special == member{"null", "true"} || value == "null" && len(c.Value) == 1 && d.ValueType != keygroup.JSON):
		it.Null = true
	default:
		it.Value, err = c.value(r, d)
	}
	return it, err
}

// specialValue returns the one field that holds the value, unless the user named another.
func (r *jsonReader) specialValue(c Columns) (found member, err error) {
	if len(c.Value) > 1 || c.Value[0] != "value" {
		return found, nil
	}
	for _, m := range r.fields {
		if m.name == "value" || m.name == "valueText" || m.name == "accumulator" || m == (member{"null", "true"}) {
			if found.name != "" {
				return found, fmt.Errorf("the fields %q and %q both give the value; remove one", found.name, m.name)
			}
			found = m
		}
	}
	return found, nil
}

// appendJSONItem appends the line of an item.
func appendJSONItem(dst []byte, d *keel.Declaration, it keel.RawItem) (_ []byte, err error) {
	add := func(name string, t keel.Type, b []byte) {
		v, bad := keygroup.Decode(t, b)
		dst, err = appendValue(append(dst, name...), v), cmp.Or(err, bad)
	}
	add(`{"key":`, d.KeyType, it.Key)
	if name, set := it.Namespace.Bytes(); set {
		add(`,"namespace":`, keygroup.Bytes, name)
	}
	if d.UserKeyType.IsValid() {
		add(`,"userKey":`, d.UserKeyType, it.UserKey)
	}
	name, t := `,"value":`, d.ValueType
	if it.Accumulator != nil {
		dst = appendBase64(append(dst, `,"accumulator":`...), it.Accumulator)
		name, t = `,"result":`, keel.ResultType(d.Function, t)
	}
	switch {
	case it.Null:
		dst = append(dst, `,"null":true`...)
	case it.Accumulator != nil && it.Value == nil:
	case t == keygroup.JSON && fitsInLine(it.Value):
		dst = append(append(dst, name...), it.Value...)
	case t == keygroup.JSON && it.Accumulator == nil:
		add(`,"valueText":`, t, it.Value)
	default:
		add(name, t, it.Value)
	}
	return append(dst, "}\n"...), err
}

// fitsInLine says that a JSON document is read back byte for byte as a member.
func fitsInLine(doc []byte) bool {
	const maxDepth = 10_000 // of encoding/json
	return len(bytes.TrimSpace(doc)) == len(doc) && utf8.Valid(doc) && !bytes.ContainsFunc(doc, disruptive) &&
		(len(doc) < 2*maxDepth || json.Valid(fmt.Appendf(nil, "[%s]", doc)))
}
