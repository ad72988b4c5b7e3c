package keel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
)

func wantNotApplied(t *testing.T, what string, err error, cause string) {
	t.Helper()
	var e *Error
	if !errors.As(err, &e) || e.Outcome != OutcomeNotApplied || !strings.Contains(e.Error(), "not applied") || !strings.Contains(e.Error(), cause) {
		t.Errorf("%s: got %v, want not applied and %q", what, err, cause)
	}
}

func TestUnreachableLeaderIsNamedAndNothingIsApplied(t *testing.T) {
	for _, silent := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(t, 2)
			f.Change(false, func() { f.Leader = 1 })
			var reachable atomic.Bool
			c := f.client(WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
				switch {
				case address == fakeAddress(0):
					return f.nodes[0].listener.DialContext(ctx)
				case reachable.Load():
					return f.nodes[1].listener.DialContext(ctx)
				case silent:
					<-ctx.Done()
				}
				return nil, errors.New("no route")
			}))
			defer f.end(c)
			v := f.value(c)
			soon := func() context.Context {
				ctx, cancel := context.WithTimeout(t.Context(), 333*time.Millisecond)
				t.Cleanup(cancel)
				return ctx
			}
			_, err := v.Set(soon(), "k", "lost")
			wantNotApplied(t, "write", err, fakeAddress(1))
			_, err = c.Batch().WithoutSession().Add(v.SetOp("k", "lost")).Commit(soon())
			wantNotApplied(t, "write without a session", err, fakeAddress(1))
			_, _, err = v.Get(soon(), "k")
			wantNotApplied(t, "read", err, fakeAddress(1))

			first := c.Batch().Add(v.SetOp("k", "lost")).Start(t.Context())
			second := c.Batch().Add(v.SetOp("k", "kept")).Start(t.Context())
			_, err = first.Wait(soon())
			wantNotApplied(t, "write with a successor", err, fakeAddress(1))
			reachable.Store(true)
			_, err = second.Wait(t.Context())
			if applied, _ := f.Seen(); err != nil || !slices.Equal(applied, []string{"kept"}) {
				t.Errorf("silent %v: applied %q, %v", silent, applied, err)
			}
		})
	}
}

func TestDeadlineNamesTheRefusalAndKeepsDoubt(t *testing.T) {
	for first, want := range map[error]Outcome{base.ErrDiskFull: OutcomeNotApplied, base.ErrOutcomeUnknown: OutcomeUnknown} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(t, 1)
			var attempts atomic.Int32
			f.SetScript(func(int, *keelstatepb.WriteRequest) deed {
				if attempts.Add(1) == 1 {
					return deed{Refuse: first}
				}
				return deed{Refuse: base.ErrDiskFull}
			})
			c := f.client(WithCallTimeout(333 * time.Millisecond))
			defer f.end(c)
			_, err := f.value(c).Set(t.Context(), "k", "v")
			if !errors.Is(err, ErrDeadline) || asError(err).Outcome != want || !strings.Contains(err.Error(), base.ErrDiskFull.Error()) {
				t.Errorf("after %v: got %v, want outcome %s", first, err, want)
			}
		})
	}
}

func TestErrorNamesItsCause(t *testing.T) {
	hinted := &base.Error{Cause: fmt.Errorf("%w: read-only file system", base.ErrObjectStore), Hint: "check the mount", Ordinal: -1}
	for want, err := range map[string]error{
		"read-only file system":   apierr.ToStatus(hinted).Err(),
		"keel: permission denied": status.Error(codes.PermissionDenied, "by the proxy"),
		"keel: unauthenticated":   status.Error(codes.Unauthenticated, "no token"),
	} {
		if got := fromStatus(err).Error(); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestEndpointForms(t *testing.T) {
	o := defaults()
	for _, e := range []string{"http://h:1", "dns:///h:1", "h", "h:", "h:0", "h:70000", "h:1/", "::1", "a b:1", "u@h:1", "a:1;b:2", "127.0.0.256:1", "a..b:1"} {
		if err := o.checkEndpoint("endpoint", e); !errors.Is(err, ErrInvalid) {
			t.Errorf("%q: %v", e, err)
		}
	}
	for _, e := range []string{"h:1", ":1", "[::1]:1", "[fe80::1%lo]:1", "Node_1.example.:65535", "unix:///run/keel.sock"} {
		if err := o.checkEndpoint("endpoint", e); err != nil {
			t.Errorf("%q: %v", e, err)
		}
	}
	WithDialer(nil)(&o)
	if err := o.checkEndpoint("endpoint", "in-memory"); err != nil {
		t.Errorf("with a custom dialer: %v", err)
	}
}

func TestRefusedCallEndsTheSameWhereverItsDeadlineFalls(t *testing.T) {
	for limit := time.Second; limit < 2*time.Second; limit += 37 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			err := newFake(t, 1).client().Call(ctx, func(ctx context.Context, _ grpc.ClientConnInterface) error {
				if !pause(ctx, 150*time.Millisecond) {
					return ctx.Err()
				}
				return apierr.ToStatus(&base.Error{Cause: base.ErrNotReady, Ordinal: -1, Hint: "start node n9"}).Err()
			})
			var e *Error
			if !errors.As(err, &e) || e.Code != codeNotReady || e.Hint != "start node n9" {
				t.Errorf("after %v: %v", limit, err)
			}
		})
	}
}
