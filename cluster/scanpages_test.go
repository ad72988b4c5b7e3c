package cluster_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/testcluster"
)

func TestAScanWhosePagesChangeSizeHasEveryItemOnce(t *testing.T) {
	k := newKit(t, testcluster.Options{})
	var entries []state.Mutation
	for i := range 100 {
		entries = append(entries, k.mapPut(fmt.Sprint(i%7), fmt.Sprint(i), strings.Repeat("v", 1000)))
	}
	k.mustWrite(entries...)
	s, err := k.Node(k.Leader(1)).OpenScan(k.ctx(), &cluster.ScanRequest{Route: k.route(), Query: state.ScanQuery{State: k.maps}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	seen := map[string]bool{}
	for _, page := range []struct{ bytes, least, most int }{{5000, 4, 6}, {50_000, 45, 51}, {1, 1, 1}, {1 << 20, 42, 50}} {
		s.SetPageBytes(page.bytes)
		items, _, _, err := s.Next(k.ctx())
		if err != nil || len(items) < page.least || len(items) > page.most {
			t.Fatalf("a page of %d bytes has %d items: %v", page.bytes, len(items), err)
		}
		for _, it := range items {
			if seen[string(it.Entry.UserKey)] {
				t.Errorf("entry %s came twice", it.Entry.UserKey)
			}
			seen[string(it.Entry.UserKey)] = true
		}
	}
	if len(seen) != len(entries) {
		t.Errorf("the scan had %d entries of %d", len(seen), len(entries))
	}
}
