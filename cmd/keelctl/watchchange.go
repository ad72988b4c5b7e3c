package main

import (
	"encoding/hex"
	"fmt"

	keel "github.com/keelstate/keelstate/client"
)

const changeColumns = "op key namespace userKey value null count lower upper expires time group sequence"

type rawChange = keel.Change[[]byte, []byte]

// changeRecord has the same keys for every change. Those that its operation lacks are null.
func (t *target) changeRecord(c *rawChange) (_ record, err error) {
	decoded := func(typ keel.Type, b []byte) any {
		v, bad := keel.Dynamic(typ).Decode(b)
		if bad != nil {
			err = fmt.Errorf("reading change %d of key group %d: %w", c.Sequence, c.Group, bad)
			return nil
		}
		return t.show(typ, v)
	}
	var userKey, value, count, lower, upper any
	if c.Op == keel.ChangePut || c.Op == keel.ChangeRemove {
		userKey = decoded(t.decl.UserKeyType, c.UserKey)
	}
	switch c.Op {
	case keel.ChangeSet, keel.ChangeAppend, keel.ChangePut:
		if !c.Null {
			value = decoded(keel.ResultType(t.decl.Function, t.decl.ValueType), c.Value)
		}
	case keel.ChangeDropFirst, keel.ChangeKeepLast:
		count = c.Count
	case keel.ChangeRemoveRange: // a bound may lie between two user keys, and then has no text
		if lower = hex.EncodeToString(c.Lower); c.Upper != nil {
			upper = hex.EncodeToString(c.Upper)
		}
	}
	isMap, isList := t.decl.Kind == keel.KindMap, t.decl.Kind == keel.KindList
	return record{{Name: "op", Value: string(c.Op)}, {Name: "key", Value: t.show(t.decl.KeyType, c.Key)}, {Name: "namespace", Value: t.showNamespace(c.Namespace)},
		{Name: "userKey", Value: userKey, Wide: !isMap}, {Name: "value", Value: value}, {Name: "null", Value: c.Null, Wide: true},
		{Name: "count", Value: count, Wide: !isList}, {Name: "lower", Value: lower, Wide: !isMap}, {Name: "upper", Value: upper, Wide: !isMap},
		{Name: "expires", Value: showTime(c.Expires), Wide: true}, {Name: "time", Value: showTime(c.Time)},
		{Name: "group", Value: c.Group, Wide: true}, {Name: "sequence", Value: c.Sequence, Wide: true}}, err
}
