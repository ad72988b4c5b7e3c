package bulk

import (
	"cmp"
	"fmt"
	"slices"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// The cluster's limits, and room for a value in which every byte is escaped.
const (
	maxKeyBytes   = 32 << 10
	maxValueBytes = 4 << 20
	maxLineBytes  = 25 << 20
)

// Columns names the CSV columns or JSON fields of a record. The defaults are those of an export.
type Columns struct {
	// Several columns make a tuple, or an object for the type json.
	Key, UserKey, Value []string
	Namespace           string
	// NoNamespace ignores the default namespace column.
	NoNamespace bool
	Times       Times
	// doubtUnit hears of times that look like seconds. It is nil for an export, whose unit is certain.
	doubtUnit func(string)
}

// wholeLine as the value column takes a line of JSON as it is.
const wholeLine = "."

func (c Columns) namespace() string { return cmp.Or(c.Namespace, "namespace") }

// namespaceTaken says that the default namespace column is ignored or was chosen for something else.
func (c Columns) namespaceTaken() bool {
	name := c.namespace()
	return c.Namespace == "" && (c.NoNamespace || slices.Contains(c.Key, name) || slices.Contains(c.UserKey, name) || slices.Contains(c.Value, name) || c.Value[0] == wholeLine)
}

// resolve fills in the defaults and checks the columns against a state.
func (c Columns) resolve(d keel.Declaration) (Columns, error) {
	if c.Times != (Times{}) && !isTimers(d.Kind) {
		return c, invalid("--time-unit, --time-zone", "only timers have times; leave them out")
	}
	for _, p := range []struct {
		names        *[]string
		flag, preset string
		t            keel.Type
	}{{&c.Key, "--key-column", "key", d.KeyType}, {&c.UserKey, "--user-key-column", "userKey", d.UserKeyType}, {&c.Value, "--value-column", "value", d.ValueType}} {
		switch n := len(*p.names); {
		case n > 0 && !p.t.IsValid():
			return c, invalid(p.flag, "only maps have user keys")
		case n == 0 && p.t.IsValid():
			*p.names = []string{p.preset}
		case n > 1 && p.t != keygroup.JSON && n != p.t.NumFields():
			return c, invalid(p.flag, fmt.Sprintf("%d columns do not make the type %s; use a tuple of %d fields, or json for values", n, p.t, n))
		case len(slices.Compact(slices.Sorted(slices.Values(*p.names)))) < n:
			return c, invalid(p.flag, "name each column once")
		}
	}
	return c, nil
}

func invalid(field, hint string) error {
	return keel.NewError(keel.ErrInvalid, keel.OutcomeNotApplied, field, hint)
}

// row is the current line of an input.
type row interface {
	value(column string, t keel.Type) (any, error)
	// plainText returns a column as text, or "" if it is none.
	plainText(column string) string
	// member returns a column as JSON.
	member(column string) (string, error)
}

// encode returns the canonical bytes of one or several columns.
func encode(r row, columns []string, t keel.Type, limit int) (b []byte, err error) {
	var v any
	column := columns[0]
	switch {
	case len(columns) == 1:
		v, err = r.value(column, t)
	case t.IsTuple():
		v, err = tuple(t, func(i int) (any, error) {
			column = columns[i]
			return r.value(column, t.Field(i))
		})
	default:
		for _, column = range columns {
			text, err := r.member(column)
			if err != nil {
				return nil, fmt.Errorf("%q: %w", column, err)
			}
			b = append(append(appendString(append(b, ','), column), ':'), text...)
		}
		v, err = keygroup.ParseText(t, "{"+string(b[1:])+"}")
	}
	if err == nil {
		b, err = keygroup.AppendEncode([]byte{}, t, v)
	}
	if err == nil && len(b) > limit {
		err = fmt.Errorf("it has %d bytes, and the limit is %d", len(b), limit)
	}
	if err != nil {
		return nil, fmt.Errorf("%q: %w", column, err)
	}
	return b, nil
}

// keys reads all of an item but its value.
func (c Columns) keys(r row, d *keel.Declaration, hasNamespace bool) (it keel.RawItem, err error) {
	it.Key, err = encode(r, c.Key, d.KeyType, maxKeyBytes)
	if err == nil && len(c.UserKey) > 0 {
		it.UserKey, err = encode(r, c.UserKey, d.UserKeyType, maxKeyBytes)
	}
	if err == nil && hasNamespace && !c.namespaceTaken() {
		var name []byte
		name, err = encode(r, []string{c.namespace()}, keygroup.Bytes, maxKeyBytes)
		it.Namespace = keel.NamespaceOf(name)
	}
	return it, err
}

// value reads an item's value. That of a timer is its time.
func (c Columns) value(r row, d *keel.Declaration) ([]byte, error) {
	if !isTimers(d.Kind) {
		return encode(r, c.Value, d.ValueType, maxValueBytes)
	}
	ms, doubt, err := c.Times.read(r, c.Value[0])
	if err != nil {
		return nil, fmt.Errorf("%q: %w", c.Value[0], err)
	}
	if doubt != "" && c.doubtUnit != nil {
		c.doubtUnit(doubt)
	}
	return keel.Int64.Encode(ms)
}

// records returns the next item of one state and its line, or io.EOF.
type records func() (keel.RawItem, int64, error)
