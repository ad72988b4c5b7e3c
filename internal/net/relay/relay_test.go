package relay

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelstate/keelstate/internal/net/connlimit"
)

// member answers each line with its id, the client's address and the line.
type member struct {
	*Relay
	id    string
	peers map[string]*member
}

func (m *member) Self() string { return m.id }

func (m *member) Dial(ctx context.Context, node string) (net.Conn, error) {
	if m.peers[node] == nil {
		<-ctx.Done()
		return nil, errors.New("no answer from a secret address")
	}
	near, far := net.Pipe()
	go m.peers[node].Deliver(far)
	return near, nil
}

func (m *member) serve(nc *connlimit.Conn) {
	c := m.Wrap(nc)
	for lines := bufio.NewScanner(c); lines.Scan(); {
		nc.Establish()
		fmt.Fprintln(c, m.id, c.RemoteAddr(), lines.Text())
	}
	_ = c.Close()
}

type fromClient struct{ net.Conn }

func (fromClient) RemoteAddr() net.Addr { return address("ada") }

func (m *member) connect(t *testing.T) net.Conn {
	near, far := net.Pipe()
	t.Cleanup(func() { _ = near.Close() })
	go m.serve(m.gate.Admit(fromClient{far}))
	return near
}

func (m *member) tunnel(t *testing.T, to string) net.Conn {
	t.Helper()
	nc := m.connect(t)
	if err := (request{to, "forged"}).send(t.Context(), nc); err != nil {
		t.Fatal(err)
	}
	return nc
}

func withMembers(t *testing.T, connections int, test func(t *testing.T, a *member)) {
	synctest.Test(t, func(t *testing.T) {
		peers, log := map[string]*member{}, slog.New(slog.DiscardHandler)
		for _, id := range []string{"a", "b"} {
			m := &member{id: id, peers: peers}
			m.Relay, peers[id] = New(m, connlimit.New(connlimit.Default(connections), log), log), m
			t.Cleanup(m.cancel)
			go func() {
				for nc, err := m.gate.Accept(m); err == nil; nc, err = m.gate.Accept(m) {
					go m.serve(nc)
				}
			}()
		}
		test(t, peers["a"])
	})
}

func wantAnswer(t *testing.T, nc net.Conn, want string) {
	t.Helper()
	fmt.Fprintln(nc, "hello")
	if got, _ := bufio.NewReader(nc).ReadString('\n'); strings.TrimSpace(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func wantRefusal(t *testing.T, err error, code int) {
	t.Helper()
	if r, ok := errors.AsType[*Refusal](err); !ok || r.Code != code || strings.Contains(r.Text, "secret") {
		t.Errorf("got %v, want code %d", err, code)
	}
}

func TestClientReachesTheMemberThatItNames(t *testing.T) {
	withMembers(t, 100, func(t *testing.T, a *member) {
		wantAnswer(t, a.connect(t), "a ada hello")
		wantAnswer(t, a.tunnel(t, "a"), "a ada hello")
		nc := a.tunnel(t, "b")
		wantAnswer(t, nc, "b ada hello")
		<-time.After(time.Hour)
		wantAnswer(t, nc, "b ada hello")
		a.cancel()
		synctest.Wait()
		wantAnswer(t, nc, "")
	})
}

func TestConnectionIsRelayedOnce(t *testing.T) {
	withMembers(t, 100, func(t *testing.T, a *member) {
		nc, _ := a.Dial(t.Context(), "b")
		wantRefusal(t, Connect(t.Context(), nc, "a"), Malformed)
	})
}

func TestSilentMemberHoldsUpNoOther(t *testing.T) {
	withMembers(t, 100, func(t *testing.T, a *member) {
		errs := make(chan error)
		for range maxDials + 1 {
			go func() { errs <- Connect(t.Context(), a.connect(t), "silent") }()
		}
		wantRefusal(t, <-errs, Busy)
		wantAnswer(t, a.tunnel(t, "b"), "b ada hello")
		for range maxDials {
			wantRefusal(t, <-errs, Unreachable)
		}
	})
}

func TestTunnelsOfIdleAndFrozenCallersEnd(t *testing.T) {
	withMembers(t, 100, func(t *testing.T, a *member) {
		a.tunnel(t, "b")
		_, _ = io.WriteString(a.tunnel(t, "b"), "the answer is never read\n")
		before := a.Open()
		<-time.After(2 * stallTime)
		if before != 2 || a.Open() != 0 {
			t.Errorf("%d of %d tunnels are left", a.Open(), before)
		}
	})
}

func TestAtTheLimitOnlyYoungTunnelsGiveWay(t *testing.T) {
	withMembers(t, 8, func(t *testing.T, a *member) {
		var log strings.Builder
		a.log = slog.New(slog.NewTextHandler(&log, nil))
		old := a.tunnel(t, "b")
		wantAnswer(t, old, "b ada hello")
		<-time.After(time.Minute)
		young := a.tunnel(t, "b")
		wantAnswer(t, a.tunnel(t, "b"), "b ada hello")
		synctest.Wait()
		wantAnswer(t, young, "")
		wantAnswer(t, a.tunnel(t, "b"), "b ada hello")
		if strings.Count(log.String(), "raise --max-connections") != 1 {
			t.Errorf("two tunnels gave way, and the log is %q", &log)
		}
		<-time.After(time.Minute)
		wantRefusal(t, Connect(t.Context(), a.connect(t), "b"), Busy)
		wantAnswer(t, old, "b ada hello")
		wantAnswer(t, a.connect(t), "a ada hello")
	})
}
