package server

import (
	"context"
	"slices"
	"sync"

	"github.com/keelstate/keelstate/internal/store/memory"
)

// budget is a number of bytes that all connections share. When it is used up,
// the connection that holds least is served first. A reserve of a quarter on top
// is for connections that hold little, so small requests pass large ones.
type budget struct {
	limit int
	// node, if its memory is tight, cuts the limit to an eighth.
	node *memory.Budget

	mu      sync.Mutex
	used    int
	waiting []*account // those with waiters, in order of arrival
	refused int        // the largest refused request since the last call of unmet
}

// account is one connection's part of a budget. The budget's lock guards it.
type account struct {
	of      *budget
	held    int
	waiters []*waiter
	closed  bool
}

type waiter struct {
	bytes   int
	granted chan struct{}
}

func (b *budget) limitNow() int {
	if b.node.Tight() {
		return b.limit / 8
	}
	return b.limit
}

func (b *budget) bytes() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return int64(b.used)
}

func (a *account) fitsReserve(n int) bool {
	limit := a.of.limitNow()
	return a.held+n <= limit/64 && a.of.used+n <= limit+limit/4
}

// fits lets a request that is larger than the whole budget run alone.
func (a *account) fits(n int) bool {
	return a.of.used+n <= a.of.limitNow() || a.of.used == 0 || a.fitsReserve(n)
}

func (a *account) addLocked(n int) {
	if !a.closed {
		a.held += n
		a.of.used += n
	}
}

// tryTakeLocked passes waiters only by way of the reserve.
func (a *account) tryTakeLocked(n int) bool {
	ok := !a.closed && (a.fitsReserve(n) || len(a.of.waiting) == 0 && a.fits(n))
	if ok {
		a.addLocked(n)
	}
	return ok
}

// tryTake takes n bytes if that needs no wait.
func (a *account) tryTake(n int) bool {
	a.of.mu.Lock()
	defer a.of.mu.Unlock()
	ok := a.tryTakeLocked(n)
	if !ok {
		a.of.refused = max(a.of.refused, n)
	}
	return ok
}

// takeSpare takes n bytes if no more than an eighth of the budget is used then.
func (a *account) takeSpare(n int) bool {
	a.of.mu.Lock()
	defer a.of.mu.Unlock()
	return a.of.used+n <= a.of.limitNow()/8 && a.tryTakeLocked(n)
}

// take waits for n bytes. ctx must end when the connection does.
func (a *account) take(ctx context.Context, n int) error {
	b := a.of
	b.mu.Lock()
	if a.tryTakeLocked(n) {
		b.mu.Unlock()
		return nil
	}
	w := &waiter{bytes: n, granted: make(chan struct{})}
	if a.waiters = append(a.waiters, w); len(a.waiters) == 1 {
		b.waiting = append(b.waiting, a)
	}
	b.grantLocked()
	b.mu.Unlock()
	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(a.waiters, w); i >= 0 {
		a.waiters = slices.Delete(a.waiters, i, i+1)
	} else {
		a.addLocked(-n) // granted in the meantime
	}
	b.grantLocked()
	return ctx.Err()
}

// add counts bytes that are in memory already. A negative n returns bytes.
func (a *account) add(n int) {
	a.of.mu.Lock()
	defer a.of.mu.Unlock()
	a.addLocked(n)
	a.of.grantLocked()
}

func (a *account) most() int { return a.of.limit }

func (a *account) bytes() int {
	a.of.mu.Lock()
	defer a.of.mu.Unlock()
	return a.held
}

// close returns all that the account holds. It is granted nothing afterwards.
func (a *account) close() {
	a.of.mu.Lock()
	defer a.of.mu.Unlock()
	a.addLocked(-a.held)
	a.closed = true
	a.of.grantLocked()
}

func (b *budget) grantLocked() {
	for {
		b.waiting = slices.DeleteFunc(b.waiting, func(a *account) bool { return a.closed || len(a.waiters) == 0 })
		if len(b.waiting) == 0 {
			return
		}
		a := slices.MinFunc(b.waiting, func(x, y *account) int { return x.held - y.held })
		w := a.waiters[0]
		if !a.fits(w.bytes) {
			return
		}
		a.waiters = a.waiters[1:]
		a.addLocked(w.bytes)
		close(w.granted)
	}
}

// unmet is the size of the largest request that waits, or was refused since the
// last call. It is 0 if the budget is enough for everybody.
func (b *budget) unmet() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := max(b.refused, b.used-b.limit)
	b.refused = 0
	for _, a := range b.waiting {
		n = max(n, a.waiters[0].bytes)
	}
	return n
}
