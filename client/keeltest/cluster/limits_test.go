package cluster_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	"github.com/keelstate/keelstate/engine/state"
)

func TestTooLargeNamesTheServersLimit(t *testing.T) {
	c := cluster.New(t, cluster.Options{Nodes: 1}).Client()
	space := c.Keyspace(strings.Repeat("k", state.MaxNameBytes), keel.String.Type())
	v, errV := keel.DeclareValue(t.Context(), space, "v", keel.String)
	l, errL := keel.DeclareList(t.Context(), space, "l", keel.String)
	m, errM := keel.DeclareMap(t.Context(), space, "m", keel.String, keel.String)
	if err := errors.Join(errV, errL, errM); err != nil {
		t.Fatal(err)
	}
	key, value := strings.Repeat("k", state.MaxKeyBytes+1), strings.Repeat("v", state.MaxValueBytes+1)
	for limit, mutations := range map[string][]keel.Mutation{
		fmt.Sprintf("at most %d KiB", state.MaxKeyBytes>>10):   {v.SetOp(key, ""), v.In(key).SetOp("k", ""), m.PutOp("k", key, "")},
		fmt.Sprintf("at most %d MiB", state.MaxValueBytes>>20): {v.SetOp("k", value), l.AddOp("k", value), m.PutOp("k", "u", value)},
	} {
		for _, mutation := range mutations {
			if _, err := c.Batch().Add(mutation).Commit(t.Context()); !errors.Is(err, keel.ErrTooLarge) || !strings.Contains(err.Error(), limit) {
				t.Errorf("got %v, want %q", err, limit)
			}
		}
	}
}
