package cluster_test

import (
	"errors"
	"testing"
	"time"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/internal/vfs"
)

// A leader is cut off before it can tell its followers that its last write was committed. The next one applies
// that write only with the first command of its own term, which slow disks delay (CL3).
func TestNewLeaderServesNothingBeforeItsTermStarts(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newKit(t, testcluster.Options{Configure: func(_ int, o *cluster.Options) {
			o.Log.FS = vfs.Faulty(vfs.OS, func(op vfs.Op) (fault vfs.Fault) {
				if op.Kind == vfs.OpSync {
					fault.Delay = 20 * time.Millisecond
				}
				return fault
			})
		}})
		k.mustWrite(k.put("k", "1"))
		k.mustWrite(k.put("k", "2"))
		old := k.Leader(1)
		others := []int{(old + 1) % 3, (old + 2) % 3}
		k.Net.Isolate(string(testcluster.ID(old)), string(testcluster.ID(others[0])), string(testcluster.ID(others[1])))
		k.Eventually("another node serves a read", func() (refused error) {
			for _, i := range others {
				a, err := k.readAt(i, time.Second, state.Query{State: k.values, Kind: state.QueryGet, Key: []byte("k")})
				if err == nil {
					if string(a.Value) != "2" {
						t.Errorf("the first read at the new leader returns %q, but 2 was acknowledged", a.Value)
					}
					return nil
				}
				refused = errors.Join(refused, err)
			}
			return refused
		})
	})
}
