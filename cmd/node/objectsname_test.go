package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestObjectStoreWithAnOrdinaryName(t *testing.T) {
	var c config
	for _, name := range []string{"copy #2", "100% done", "März (old)"} {
		dir := filepath.Join(t.TempDir(), name)
		if err := os.Mkdir(dir, 0o750); err != nil {
			t.Fatal(err)
		}
		if err := setObjectStore(&c, "file://"+dir); err != nil || c.objects.dir != dir {
			t.Errorf("%q: directory %q, %v", name, c.objects.dir, err)
		}
	}
	if err := setObjectStore(&c, "s3://bucket/my backups"); err != nil || c.objects.s3.Prefix != "my backups" {
		t.Errorf("prefix %q, %v", c.objects.s3.Prefix, err)
	}
}
