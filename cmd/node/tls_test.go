package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/net/certs"
)

func TestClientNamesCertificateProblems(t *testing.T) {
	n, ctx := startSecureNode(t), testContext(t)
	for _, tc := range []struct{ dir, host, want string }{
		{"", "127.0.0.1", "--certs-dir (in Go, WithCertsDir)"},
		{n.path("absent"), "127.0.0.1", "keelctl certs client"},
		{n.path("expired"), "127.0.0.1", "expired at"},
		{n.path("foreign"), "127.0.0.1", "unknown CA"},
		{n.path("admin"), "localhost", "--hosts"},
	} {
		dialer := keel.WithDialer(func(context.Context, string) (net.Conn, error) { return net.Dial("tcp", n.grpcAddr()) })
		c, err := keel.Open(ctx, []string{tc.host + ":1"}, keel.WithCertsDir(tc.dir), dialer)
		if err == nil {
			err = errors.Join(c.Ready(ctx), c.Close(ctx))
		}
		if !errors.Is(err, keel.ErrUnauthenticated) || !strings.Contains(err.Error(), tc.want) || ctx.Err() != nil {
			t.Errorf("%+v: %v", tc, err)
		}
	}
	old := n.tlsConfig("admin")
	old.MaxVersion = tls.VersionTLS12
	for _, address := range []string{n.grpcAddr(), n.node.RaftAddr(), n.conf.advertiseHTTP} {
		if _, err := tls.Dial("tcp", address, old); err == nil {
			t.Errorf("%s accepts TLS 1.2", address)
		}
	}
}

func TestHTTPRefusalNamesTheRemedy(t *testing.T) {
	n := startSecureNode(t)
	client := http.Client{Transport: &http.Transport{TLSClientConfig: n.tlsConfig("none"), DisableKeepAlives: true}}
	for scheme, want := range map[string]string{"http": "use https:// and give your browser", "https": "was sent; give your browser"} {
		r, err := client.Get(scheme + "://" + n.conf.advertiseHTTP + "/metrics")
		noError(t, err)
		body, err := io.ReadAll(r.Body)
		noError(t, errors.Join(err, r.Body.Close()))
		if r.StatusCode != http.StatusUnauthorized || !strings.Contains(string(body), want) {
			t.Errorf("%s: %d %s", scheme, r.StatusCode, body)
		}
	}
}

func TestCertificatesReloadWithoutRestart(t *testing.T) {
	n, ctx := startSecureNode(t), testContext(t)
	v := declareValue(t, n.client("writer"), "own")
	noError(t, os.WriteFile(n.path("node/tls.key"), []byte("cut"), 0o600))
	eventually(t, "the bad key is reported", func() error { return n.logs.has("the previous ones stay in use") })
	left := declareValue(t, n.client("reader"), "own")

	later := time.Now().Add(time.Hour)
	ca, err := certs.Init(t.TempDir(), later)
	noError(t, err)
	noError(t, ca.Issue(n.path("writer"), certs.Identity{Name: "writer", Write: []string{"own"}}, later))
	noError(t, ca.Issue(n.path("node"), certs.Identity{Name: "node", Node: true}, later, "127.0.0.1"))
	eventually(t, "the open connection of the old CA is closed", func() error {
		if _, _, err := left.Get(ctx, "k"); !errors.Is(err, keel.ErrUnauthenticated) {
			return fmt.Errorf("got %w", err)
		}
		return nil
	})
	_, err = v.Set(ctx, "k", "v")
	noError(t, err)
}

func TestPlaintextWarnsBeyondLoopback(t *testing.T) {
	for address, want := range map[string]bool{"127.0.0.1:1": false, "[::1]:1": false, "localhost:1": false, "": false, ":1": true, "0.0.0.0:1": true, "db1:1": true} {
		var log strings.Builder
		p := &process{conf: &config{raftAddr: address}, log: slog.New(slog.NewTextHandler(&log, nil))}
		noError(t, p.openCerts())
		if strings.Contains(log.String(), "--certs-dir") != want {
			t.Errorf("%q: logged %q", address, &log)
		}
	}
}

func TestIdleSocketsDoNotLockClientsOut(t *testing.T) {
	n := startSecureNode(t)
	for _, address := range []string{n.gossip.running.Load().Addr(), n.node.RaftAddr(), n.conf.advertiseHTTP, n.grpcAddr()} {
		// More than once if the machine is so slow that the first ones time out.
		eventually(t, "the limit of "+address+" is reached", func() error {
			for range 260 {
				c, err := net.Dial("tcp", address)
				noError(t, err)
				t.Cleanup(func() { _ = c.Close() })
			}
			return n.logs.has("address=" + address)
		})
	}
	declareValue(t, n.client("writer"), "own")
	if code := n.tryRoute("/metrics", "monitor"); code != codes.OK {
		t.Error(code)
	}
}

func TestStreamAndConnectionLimits(t *testing.T) {
	n, ctx := startSecureNode(t, "--max-streams=2", "--max-connections=1"), testContext(t)
	api := keelstatepb.NewClusterClient(n.dial("reader"))
	watch := func(ctx context.Context) error {
		s, err := api.WatchTopology(ctx, &keelstatepb.GetTopologyRequest{})
		if err == nil {
			_, err = s.Recv()
		}
		return err
	}
	first, cancel := context.WithCancel(ctx)
	defer cancel()
	noError(t, errors.Join(watch(first), watch(ctx)))
	if err := watch(ctx); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("the third stream: %v", err)
	}
	if _, err := tls.Dial("tcp", n.grpcAddr(), n.tlsConfig("reader")); err == nil {
		t.Error("a second connection was accepted")
	}
	cancel()
	eventually(t, "a closed stream makes room", func() error { return watch(ctx) })
}
