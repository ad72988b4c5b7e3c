package bulk

import (
	"fmt"
	"strings"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

func TestAnImportOutlastsItsPatienceUnderAQuota(t *testing.T) {
	c := keeltest.New(t, keeltest.Options{Shards: 1}).Client()
	sums, err := keel.DeclareReducing(t.Context(), c.Keyspace("k", keel.String.Type()), "sums", "sum", keel.Int64)
	if err == nil {
		_, err = c.SetQuota(t.Context(), "k", keel.QuotaChange{MutationsPerSecond: new(uint64(200))})
	}
	if err != nil {
		t.Fatal(err)
	}
	table := "key,value\n"
	for i := range 1500 {
		table += fmt.Sprintf("k%d,1\n", i%100)
	}
	var notes []string
	im := &Importer{Client: c, ID: "i", Patience: 3 * time.Second, Note: func(s string) { notes = append(notes, s) }}
	err = im.CSV(t.Context(), strings.NewReader(table), keel.Declaration{Keyspace: "k", Name: "sums"},
		Columns{Key: []string{"key"}, Value: []string{"value"}}, Dialect{})
	if err != nil || len(notes) != 1 || !strings.Contains(notes[0], "quota") {
		t.Fatal(err, notes)
	}
	for i := range 100 {
		if n, _, err := sums.Get(t.Context(), fmt.Sprint("k", i)); n != 15 || err != nil {
			t.Fatal(i, n, err)
		}
	}
}
