package joinfmt

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"testing"
)

var sample = Record{Flags: Right | Retract | Outer, Timestamp: 300, Value: []byte("ab")}

func TestGoldenRecordKeyAndPage(t *testing.T) {
	page := AppendMore(AppendRow(AppendRow(nil, []byte("l"), []byte{}, false), nil, []byte("r"), true))
	got := fmt.Sprintf("%x\n%x\n%x\n", sample.Append(nil), PageKey([]byte("0123456789abcdef"), 258), page)
	if want, err := os.ReadFile("testdata/golden/v1/join.hex"); err != nil || got != string(want) {
		t.Errorf("encoded as\n%s%v", got, err)
	}
}

func TestGoldenRecordKeys(t *testing.T) {
	a := ArrivalOf(1<<40+2, 258)
	// The hash has other code for longer values.
	long := Record{Value: bytes.Repeat([]byte("0123456789"), 300)}
	got := fmt.Sprintf("%x\n%x\n%x\n%x\n", sample.PlainKey(a), sample.HashedKey(a), Record{}.HashedKey(a), long.HashedKey(a))
	if want, err := os.ReadFile("testdata/golden/v1/keys.hex"); err != nil || got != string(want) {
		t.Errorf("encoded as\n%s%v", got, err)
	}
}

func FuzzRecordKey(f *testing.F) {
	f.Add(sample.PlainKey(ArrivalOf(7, 1)))
	f.Add(sample.HashedKey(ArrivalOf(7, 1)))
	f.Add(PageKey([]byte("0123456789abcdef"), 0))
	f.Add([]byte{TagLeft})
	f.Fuzz(func(t *testing.T, key []byte) {
		a, ok := ParseRecordKey(key)
		if !ok {
			return
		}
		r := Record{Flags: Flags(key[0] - TagLeft)}
		if plain := bytes.Compare(key, PlainEnd(r.Tag())) < 0; plain != bytes.Equal(key, r.PlainKey(a)) {
			t.Fatalf("%x has the arrival %x", key, a)
		}
		if again, ok := ParseRecordKey(r.HashedKey(a)); !ok || again != a {
			t.Fatalf("%x: %x, then %x", key, a, again)
		}
	})
}

func FuzzRecord(f *testing.F) {
	f.Add(sample.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := ParseRecord(b)
		if err != nil {
			return
		}
		if again, err := ParseRecord(r.Append(nil)); err != nil || r.Value == nil || !reflect.DeepEqual(r, again) {
			t.Fatalf("%x: %+v, then %+v, %v", b, r, again, err)
		}
	})
}
