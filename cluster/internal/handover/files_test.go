package handover

import (
	"os"
	"testing"
)

func TestATailsFileHasNoName(t *testing.T) {
	dir := t.TempDir()
	file, err := TailFiles(dir)()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := file.WriteAt([]byte("writes"), 0); err != nil {
		t.Error(err)
	}
	if names, err := os.ReadDir(dir); err != nil || len(names) > 0 {
		t.Errorf("a crash would leave %v, %v", names, err)
	}
	if err := file.Close(); err != nil {
		t.Error(err)
	}
}
