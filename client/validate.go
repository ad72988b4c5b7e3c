package keel

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// CheckAddress returns ErrInvalid unless address has the form host:port. It does
// not resolve the host. field names the setting in the error.
func CheckAddress(field, address string) error {
	refuse := func(remedy string) error {
		return invalid(field, fmt.Sprintf("%.200q is not host:port; %s", address, remedy))
	}
	if scheme, _, found := strings.Cut(address, "://"); found {
		return refuse(fmt.Sprintf("leave out %.20q", scheme+"://"))
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return refuse("give one host and its port, such as 127.0.0.1:7401 or [::1]:7401")
	}
	if n, err := net.LookupPort("tcp", port); err != nil || n == 0 {
		return refuse("it must end in a port from 1 to 65535")
	}
	if _, err := netip.ParseAddr(host); err != nil && host != "" && !isHostName(host) {
		return refuse("the host must be a DNS name or an IP address")
	}
	return nil
}

func isHostName(host string) bool {
	const numeric = "0123456789."
	return strings.Trim(strings.ToLower(host), numeric+"abcdefghijklmnopqrstuvwxyz-_") == "" &&
		strings.Trim(host, numeric) != "" && !strings.Contains("."+host, "..")
}

// checkEndpoint is CheckAddress, except for the other forms that can be dialled:
// Unix sockets, and whatever the caller's own dialer may understand.
func (o *options) checkEndpoint(field, endpoint string) error {
	web := strings.HasPrefix(endpoint, "http://") || strings.HasPrefix(endpoint, "https://")
	switch {
	case endpoint == "":
		return invalid(field, "it is empty")
	case strings.HasPrefix(endpoint, "unix:"), o.customDial && !web:
		return nil
	}
	return CheckAddress(field, endpoint)
}

// The server's limits for the name of a keyspace or state, and of a participant.
const (
	maxStateNameBytes   = 128
	maxParticipantBytes = 255
)

// checkName refuses a name that the cluster would not register.
func checkName(field, name string, limit int) error {
	forbidden := func(r rune) bool { return r == '/' || !unicode.IsPrint(r) }
	if name == "" || len(name) > limit || !utf8.ValidString(name) || strings.ContainsFunc(name, forbidden) {
		return invalid(field, fmt.Sprintf("%.80q is not a valid name; use 1 to %d bytes of printable UTF-8 without '/'", name, limit))
	}
	return nil
}

func checkStateName(keyspace, name string) error {
	if err := checkName("keyspace", keyspace, maxStateNameBytes); err != nil {
		return err
	}
	return checkName("name", name, maxStateNameBytes)
}

// refuseMalformed refuses a request with a malformed participant name, or with
// text that is not UTF-8, which gRPC would report as an internal error.
// Reads and writes of state use streams, so they do not pay for the extra encoding.
func refuseMalformed(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if r, ok := req.(interface{ GetParticipant() string }); ok {
		if err := checkName("participant", r.GetParticipant(), maxParticipantBytes); err != nil {
			return err
		}
	}
	if m, ok := req.(proto.Message); ok {
		if _, err := proto.Marshal(m); err != nil {
			return invalid("request", "names must be UTF-8 text: "+err.Error())
		}
	}
	return invoke(ctx, method, req, reply, conn, opts...)
}
