package replica

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestAPreparationThatOutlastsItsRequestReportsToTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Replica
		failure := errors.New("the disk fails")
		for i, step := range []struct {
			operation    uint64
			result, want error
			ready        bool
		}{
			{operation: 1, result: failure},
			{operation: 1, want: failure},
			{operation: 1, ready: true},
			{operation: 2},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			ready, err := r.prepare(ctx, &r.reshaping.warming, step.operation, func() error {
				time.Sleep(time.Minute)
				return step.result
			})
			cancel()
			if ready != step.ready || !errors.Is(err, step.want) {
				t.Errorf("request %d: ready %v, error %v", i, ready, err)
			}
			time.Sleep(time.Hour)
		}
	})
}
