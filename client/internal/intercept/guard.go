package intercept

import (
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
)

// A call with another context would miss its function's transaction, and nobody would notice until after a crash.
// Go has no storage per goroutine, so such a call is recognized by the frame of Guard on its stack.

// consumed has the ids of the clusters for which this process has started a consumer. Others pay for no check.
var consumed sync.Map

var guardPC = func() uintptr {
	var pc [1]uintptr
	_ = Guard(context.Background(), func(context.Context) error { runtime.Callers(2, pc[:]); return nil })
	return pc[0]
}()

type abort struct{ error }

// Watch makes Strayed look at the calls to a cluster from now on.
func Watch(cluster string) { consumed.Store(cluster, true) }

// Guard runs a user's function. It turns a panic into an error, so that the consumer can name the record.
//
//go:noinline
func Guard(ctx context.Context, f func(context.Context) error) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case abort:
			err = p.error
		default:
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return f(ctx)
}

// Strayed reports whether a call to a cluster, whose context has no Call, comes from a function.
func Strayed(cluster string) bool {
	var pcs [64]uintptr
	_, more := consumed.Load(cluster)
	for skip := 0; more; skip += len(pcs) {
		n := runtime.Callers(skip, pcs[:])
		if slices.Contains(pcs[:n], guardPC) {
			return true
		}
		more = n == len(pcs)
	}
	return false
}

// Abort ends a function that has strayed. It does not return the error, because the function might ignore that.
func Abort(err error) { panic(abort{err}) }
