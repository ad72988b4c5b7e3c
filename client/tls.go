package keel

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/net/certs"
)

var (
	// ErrPermission means that the certificate's roles do not allow the call.
	ErrPermission error = base.ErrPermission
	// ErrUnauthenticated means that a certificate is missing or invalid, on either side.
	ErrUnauthenticated error = base.ErrUnauthenticated
)

// WithCertsDir connects with TLS 1.3, using ca.crt, tls.crt and tls.key in dir, as written
// by keelctl certs client. Open fails with ErrUnauthenticated if they are invalid. They are
// read again for each new connection and every 5 s. An empty dir means plaintext.
func WithCertsDir(dir string) Option { return func(o *options) { o.certsDir = dir } }

func (o *options) openCerts() (err error) {
	if o.certsDir == "" {
		return nil
	}
	if o.credentials {
		return invalid("options", "use either WithCertsDir or WithTransportSecurity")
	}
	if o.certs, err = certs.OpenClient(o.certsDir); err != nil {
		return newError(ErrUnauthenticated, OutcomeNotApplied, err.Error())
	}
	return nil
}

// reloadCerts reads the directory again. An open connection to a node that is now revoked fails at its next use.
func (o *options) reloadCerts() {
	if o.certs == nil {
		return
	}
	if _, err := o.certs.Reload(); err != nil {
		o.log.Warn("the certificates cannot be reloaded; the previous ones stay in use", "error", err)
	}
}

// nodeCredentials secures the connections to one address. gRPC reports a failed handshake
// as an unreachable node, so the cause is kept here and put back by interceptors.
type nodeCredentials struct {
	credentials.TransportCredentials
	certs     *certs.Store
	reload    func()
	untrusted atomic.Pointer[certs.Error] // of the last handshake
}

func (o *options) tlsDialOptions() (credentials.TransportCredentials, []grpc.DialOption) {
	c := &nodeCredentials{TransportCredentials: credentials.NewTLS(nil), certs: o.certs, reload: o.reloadCerts}
	return c, []grpc.DialOption{grpc.WithChainUnaryInterceptor(c.unary), grpc.WithChainStreamInterceptor(c.stream)}
}

func (c *nodeCredentials) Clone() credentials.TransportCredentials { return c }

func (c *nodeCredentials) ClientHandshake(ctx context.Context, authority string, nc net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c.reload()
	host, _, err := net.SplitHostPort(authority)
	if err != nil || host == "" {
		host = authority
	}
	secured, err := c.certs.Connect(ctx, nc, host, "h2")
	untrusted, _ := errors.AsType[*certs.Error](err)
	c.untrusted.Store(untrusted)
	if err != nil {
		return nil, nil, err
	}
	return secured, credentials.TLSInfo{CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
}

func (c *nodeCredentials) unary(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return c.explain(invoke(ctx, method, req, reply, conn, opts...))
}

func (c *nodeCredentials) stream(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := open(ctx, d, conn, method, opts...)
	return s, c.explain(err)
}

func (c *nodeCredentials) explain(err error) error {
	unsent, ok := errors.AsType[*unsentError](err)
	if cause := c.untrusted.Load(); ok && cause != nil {
		hint := "the client refuses the node: " + withCertsOption(cause.Error())
		own := newError(ErrUnauthenticated, OutcomeNotApplied, hint)
		own.distrusted = true
		return &unsentError{own: own, status: unsent.status}
	}
	return err
}

// withCertsOption names this package's option in a remedy that has the flag of keelctl and the node.
func withCertsOption(remedy string) string {
	return strings.Replace(remedy, "--certs-dir", "--certs-dir (in Go, WithCertsDir)", 1)
}

// denied reports a refusal because of a certificate or its roles.
func denied(err error) bool {
	return errors.Is(err, ErrUnauthenticated) || errors.Is(err, ErrPermission)
}

// turnedAway reports that a node refused a call without reading it, and that another
// node may accept it: this one is of another cluster, or one side distrusts the other.
func turnedAway(e *Error) bool { return e.Code == codeIdentity || errors.Is(e, ErrUnauthenticated) }

// dialsFor is on how many connections to an address a denial must be met. Behind a load balancer, the next one
// may lead to a node that the client trusts.
func dialsFor(e *Error) int {
	if e.distrusted {
		return 10
	}
	return 1
}

// redialAfter makes the next attempt connect anew if the client has refused the node.
func (c *Client) redialAfter(address string, e *Error) {
	if e.distrusted {
		pathHost{c}.Drop(address)
	}
}

// noteDenialLocked lets Ready fail early once every endpoint in a row has denied the client.
func (c *Client) noteDenialLocked(e *Error) {
	if !denied(e) {
		c.mu.denials = 0
	} else if c.mu.denials++; c.mu.denials >= len(c.endpoints)*dialsFor(e) {
		close(c.mu.denied)
		c.mu.denied = make(chan struct{})
	}
}
