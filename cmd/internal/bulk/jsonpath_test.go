package bulk

import (
	"fmt"
	"strings"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

func TestFieldsAreFoundByTheirPaths(t *testing.T) {
	state := keel.Declaration{Kind: keel.KindMap, KeyType: keygroup.String, UserKeyType: keygroup.String,
		ValueType: keygroup.String}
	columns := Columns{Key: []string{"data.id"}, UserKey: []string{"tags.1.a.b"}, Value: []string{"data.name"},
		Namespace: "meta.day"}
	for fields, want := range map[string]string{
		`"data":{"id":7,"name":"a"},"meta":{"day":"d"}`:          "7 u a false d true",
		`"data":{"id":7,"name":null},"meta":{"day":null}`:        "7 u  true  false",
		`"data":{"id":7,"name":"a"},"data.id":8,"meta.day":"d"`:  "8 u a false d true",
		`"data":{"id":7,"id":8,"name":"a"},"meta":{"day":"d"}`:   "appears twice",
		`"data":{"id":7},"data":{"name":"a"},"meta":{"day":"d"}`: "appears twice",
		`"data":"{\"id\":7}","meta":{"day":"d"}`:                 `"data.id": the field is missing`,
		`"data":{"id":7,"name":"a"},"meta":null`:                 `"meta.day": the field is missing`,
	} {
		lines, _ := newJSONReader(strings.NewReader(`{"tags":[0, {"a.b":"u"}],`+fields+"}"), false, nil)
		next, _ := lines.records(state, columns)
		it, _, err := next()
		namespace, set := it.Namespace.Bytes()
		got := fmt.Sprintf("%s %s %s %v %s %v %v", it.Key, it.UserKey, it.Value, it.Null, namespace, set, err)
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", fields, got, want)
		}
	}
}
