package bulk

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

func golden(t testing.TB, name string) string {
	b, err := os.ReadFile("testdata/golden/v1/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func mapOf(valueType uint8) keel.Declaration {
	pair, _ := keygroup.TupleOf(keygroup.String, keygroup.Bytes)
	types := []keel.Type{keygroup.String, keygroup.Bytes, keygroup.JSON, keygroup.Int64, keygroup.Float64, keygroup.Int32, keygroup.Bool, pair}
	return keel.Declaration{Kind: keel.KindMap, KeyType: keygroup.Bytes, UserKeyType: keygroup.Bytes, ValueType: types[int(valueType)%len(types)]}
}

// survives checks that both formats read back what they write.
func survives(t *testing.T, d keel.Declaration, it keel.RawItem) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	line, err := appendJSONItem(nil, &d, it)
	must(err)
	r, err := newJSONReader(bytes.NewReader(line), true, nil)
	must(err)
	fromLine, err := r.records(d, Columns{})
	must(err)
	table, err := new(csvWriter).appendItem([]byte(csvHeader(d)), &d, it)
	must(err)
	fromTable, _, err := csvRecords(bytes.NewReader(table), d, Columns{}, Dialect{Text: TextUnescape}, nil)
	must(err)
	for text, next := range map[string]records{string(line): fromLine, string(table): fromTable} {
		got, _, err := next()
		if must(err); (position{}).after(&got) != (position{}).after(&it) {
			t.Fatalf("%q is read as %v, not %v", text, got, it)
		}
	}
}

func FuzzRoundTrip(f *testing.F) {
	for i, value := range []string{"'\"a\"", "\xff\\ ", " \"\xff\"", "12345678", "\xc3\x402345678"[:8], "1234", "\x01"} {
		f.Add(uint8(i), []byte("=\r\n"), []byte(value))
	}
	f.Fuzz(func(t *testing.T, typ uint8, key, value []byte) {
		if d := mapOf(typ); len(key) <= maxKeyBytes && keygroup.Validate(d.ValueType, value) == nil {
			survives(t, d, keel.RawItem{Key: key, Namespace: keel.NamespaceOf(key), UserKey: key, Value: value})
		}
	})
}

func FuzzCSV(f *testing.F) {
	f.Add(uint8(0), golden(f, "map.csv"))
	f.Add(uint8(4), "title\rKey;userKey;value\ra;b;1e3")
	f.Fuzz(func(t *testing.T, typ uint8, text string) {
		next, _, err := csvRecords(strings.NewReader(text), mapOf(typ), Columns{}, Dialect{Text: TextUnescape}, func(string) {})
		for err == nil {
			var it keel.RawItem
			if it, _, err = next(); err == nil {
				survives(t, mapOf(typ), it)
			}
		}
	})
}

func FuzzJSONLine(f *testing.F) {
	for line := range strings.Lines(golden(f, "export.jsonl")) {
		f.Add(uint8(2), line)
	}
	f.Add(uint8(7), `{"key":1,"userKey":{"base64":"/w=="},"value":["\ud83d\ude00","}"]}`)
	f.Fuzz(func(t *testing.T, typ uint8, line string) {
		r, d := jsonReader{}, mapOf(typ)
		if r.line.Text = line; r.fields.parse(line) != nil {
			return
		}
		var want map[string]json.RawMessage
		if err := json.Unmarshal([]byte(line), &want); err != nil {
			t.Fatal(err)
		}
		for name, text := range want {
			if got, err := r.fields.get(name); err == nil && got != string(text) {
				t.Fatalf("%q is %s, not %s", name, got, text)
			}
		}
		if h, err := r.heading(); err == nil && h.OperatorList != nil && h.OperatorList.normalize() == nil {
			if err := h.OperatorList.normalize(); err != nil {
				t.Fatal(err)
			}
		}
		c, _ := Columns{}.resolve(d)
		if it, err := r.item(&d, c); err == nil {
			survives(t, d, it)
		}
	})
}

func FuzzMarker(f *testing.F) {
	want := strings.TrimSpace(golden(f, "marker.txt"))
	it := &keel.RawItem{Key: []byte("k"), Namespace: keel.NamespaceOf([]byte("n")), UserKey: []byte("u"), Value: []byte("v")}
	if got := (position{}).after(it).after(it).String(); got != want {
		f.Fatalf("the marker is %q, not %q", got, want)
	}
	f.Add(want)
	f.Fuzz(func(t *testing.T, text string) {
		if p, err := parsePosition(text); err == nil && p.String() != text || err != nil && text == want {
			t.Fatalf("%q is read as %v, %v", text, p, err)
		}
	})
}
