package cluster_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/objectstore/fault"
)

func TestCancelEndsACheckpointThatHangsInItsUpload(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newCheckpointKit(t, testcluster.Options{})
		k.mustWrite(k.put("k", "v"))
		uploading := make(chan struct{})
		begun := sync.OnceFunc(func() { close(uploading) })
		k.faults(func(op fault.Op, _ string) fault.Fault {
			if op != fault.OpPut {
				return fault.Fault{}
			}
			begun()
			return fault.Fault{Delay: time.Hour}
		})
		created := make(chan *cluster.CheckpointInfo, 1)
		go func() {
			c, _ := k.create(0)
			created <- c
		}()
		select {
		case <-uploading:
		case c := <-created:
			t.Fatalf("the checkpoint has ended by itself: %+v", c)
		}
		for range 2 {
			k.Eventually("the checkpoint is cancelled", func() error {
				c, err := k.Node(1).CancelCheckpoint(k.ctx(), 1)
				if err == nil && c.Phase != meta.CheckpointFailed {
					err = fmt.Errorf("%+v", c)
				}
				return err
			})
		}
		if c := <-created; c.Error != "cancelled by an operator" {
			t.Fatalf("its creator sees %+v", c)
		}
		k.faults(func(fault.Op, string) fault.Fault { return fault.Fault{} })
		next := k.mustCreate()
		if _, err := k.Node(1).CancelCheckpoint(k.ctx(), next.Number); !errors.Is(err, base.ErrConflict) {
			t.Errorf("cancelling a completed checkpoint: %v", err)
		}
		if found, err := k.Node(0).VerifyCheckpoint(k.ctx(), next.Number, false, nil); err != nil || len(found.Bad) > 0 {
			t.Errorf("the next checkpoint: %+v, %v", found, err)
		}
	})
}
