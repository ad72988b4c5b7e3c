package addrbook

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/keelstate/keelstate/cluster/internal/formattest"
	"github.com/keelstate/keelstate/internal/base"
)

// PEERS holds hints only: it survives a restart, and a damaged one, or one of
// another version, costs nothing but its hints.
func TestPeersAreHints(t *testing.T) {
	dir := t.TempDir()
	open := func() *Book {
		t.Helper()
		b := &Book{}
		if err := b.Open(dir); err != nil {
			t.Fatal(err)
		}
		return b
	}
	b := open()
	if len(b.All()) != 0 {
		t.Fatalf("a new book has %v", b.All())
	}
	peers := map[base.NodeID]string{"n2": "host2:7411", "n3": "host3:7411"}
	if err := b.Learn(peers); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "PEERS")
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	formattest.Golden(t, "PEERS.json", raw)
	if got := open().All(); !reflect.DeepEqual(got, peers) {
		t.Fatalf("after a restart: %v", got)
	}
	before, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Learn(map[base.NodeID]string{"n2": "host2:7411"}); err != nil {
		t.Fatal(err)
	}
	if after, err := os.Stat(path); err != nil || !os.SameFile(before, after) {
		t.Errorf("nothing new was written: %v", err)
	}
	for n := range raw {
		if err := os.WriteFile(path, raw[:n], 0o640); err != nil {
			t.Fatal(err)
		}
		if got := open().All(); len(got) != 0 {
			t.Fatalf("a file cut to %d bytes gave %v", n, got)
		}
	}
	if err := os.WriteFile(path, bytes.Replace(raw, []byte(`"version":1`), []byte(`"version":2`), 1),
		0o640); err != nil {
		t.Fatal(err)
	}
	b = open()
	if len(b.All()) != 0 {
		t.Errorf("another version gave %v", b.All())
	}
	if err := b.Learn(map[base.NodeID]string{"n4": "host4:7411"}); err != nil {
		t.Fatal(err)
	}
	if a, ok := open().Get("n4"); !ok || a != "host4:7411" {
		t.Errorf("after damage the book learns: %q, %v", a, ok)
	}
}
