package gossip

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

type hosts map[string]string

func (h hosts) LookupNetIP(_ context.Context, _, host string) (ips []netip.Addr, _ error) {
	if h[host] == "" {
		return nil, &net.DNSError{Err: "no such host", Name: host}
	}
	for _, ip := range strings.Fields(h[host]) {
		ips = append(ips, netip.MustParseAddr(ip))
	}
	return ips, nil
}

func TestNamesAreResolved(t *testing.T) {
	g := &Gossip{names: hosts{"one": "::1 127.0.0.2", "all": "127.0.0.1 127.0.0.2 ::1"},
		opts: Options{BindAddr: "one:1", AdvertiseAddr: "all:2", Logger: slog.New(slog.DiscardHandler)}}
	c, err := g.config()
	if err != nil || c.BindAddr != "127.0.0.2" || c.AdvertiseAddr != "127.0.0.2" || c.AdvertisePort != 2 {
		t.Fatalf("%+v, %v", c, err)
	}
	if got := g.absentAt("all:2", map[string]bool{"127.0.0.2:2": true}); !slices.Equal(got, []string{"127.0.0.1:2"}) {
		t.Errorf("absent: %v", got)
	}
	g.opts.BindAddr = "none:1"
	if _, err := g.config(); err == nil || !strings.Contains(err.Error(), "none:1") {
		t.Errorf("an unknown name: %v", err)
	}
}

// joinCounter counts memberlist's log lines about exchanges that it starts.
type joinCounter struct{ atomic.Int64 }

func (c *joinCounter) Write(p []byte) (int, error) {
	c.Add(int64(strings.Count(string(p), "Initiating push/pull")))
	return len(p), nil
}

func TestPresentSeedIsNotJoinedAgain(t *testing.T) {
	calm := func(o *Options) { o.ProbeInterval, o.RejoinInterval = 10*time.Second, time.Hour }
	a := start(t, "a", "c", calm)
	var joins joinCounter
	b := start(t, "b", "c", func(o *Options) {
		calm(o)
		o.Logger = slog.New(slog.NewTextHandler(&joins, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}, strings.Replace(a.Addr(), "127.0.0.1", "localhost", 1))
	sees(t, b, "a", "b")
	const rounds = 20
	for range rounds {
		b.rejoin()
	}
	if n := joins.Load(); n == 0 || n >= rounds { // memberlist's periodic exchanges count too
		t.Errorf("%d exchanges in %d rounds", n, rounds)
	}
}
