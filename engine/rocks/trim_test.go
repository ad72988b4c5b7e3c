package rocks

import (
	"errors"
	"testing"

	"github.com/keelstate/keelstate/engine"
)

func TestATrimGoesOnPastDroppedFamilies(t *testing.T) {
	const families = 16
	s := openTest(t, newTestDriver(t, Options{}), t.TempDir())
	var b engine.Batch
	for id := engine.FamilyID(1); id <= families; id++ {
		must(t, s.EnsureFamily(id, engine.FamilyOptions{Use: engine.UseScanned, GroupWidth: 1}))
		put(t, s, id, "a", "kept")
		put(t, s, id, "x", "of the other half")
		b.DeleteRange(id, []byte("m"), []byte("z"))
	}
	must(t, errors.Join(s.Flush(), s.Write(&b), s.Flush()))
	trimmed := make(chan error, 1)
	go func() { trimmed <- s.Trim(t.Context(), nil, []byte("m")) }()
	for id := engine.FamilyID(families); id > families/2; id-- {
		must(t, s.DropFamily(id))
	}
	must(t, <-trimmed)
	for _, file := range s.db.GetLiveFilesMetaData() {
		if file.ColumnFamilyName != "default" && string(file.LargestKey) != "a" {
			t.Errorf("%s of %s reaches %q", file.Name, file.ColumnFamilyName, file.LargestKey)
		}
	}
}
