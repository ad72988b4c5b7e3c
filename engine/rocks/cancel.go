package rocks

// #include "native.h"
import "C"

import (
	"context"
	"runtime"
)

// cancelWith lets the manual compactions of the calling goroutine end early with ctx, until it calls done. The flag
// belongs to its thread, so those of other callers go on.
func cancelWith(ctx context.Context) (done func()) {
	runtime.LockOSThread()
	flag, set := C.ks_cancel_flag(), make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		C.ks_set_cancelled(flag, 1)
		close(set)
	})
	return func() {
		if !stop() {
			<-set
			C.ks_set_cancelled(flag, 0)
		}
		runtime.UnlockOSThread()
	}
}
