package relay

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"syscall"
	"unicode"
)

// The words of version 1. Frozen: another version would take other domains.
const (
	method       = "CONNECT"
	plainDomain  = ".keelstate.invalid"
	hexDomain    = ".keelstate-hex.invalid"
	clientHeader = "Keelstate-Client: "
	accepted     = "HTTP/1.1 200 OK\r\n\r\n"
	maxHeadBytes = 4 << 10
)

// The codes of a Refusal.
const (
	Malformed   = 400
	NoMember    = 404
	TooOld      = 501
	Unreachable = 502
	Busy        = 503
)

// Refusal is a node's answer that it does not relay a connection. Callers without a certificate can read it.
type Refusal struct {
	Code int
	Text string
}

func (r *Refusal) Error() string { return r.Text }

func (r *Refusal) encode() string {
	return fmt.Sprintf("HTTP/1.1 %d %s\r\nContent-Length: 0\r\n\r\n", r.Code, printable(r.Text))
}

func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, text)
}

// request asks for a connection to a node. Between nodes it also has the client's address.
type request struct{ node, client string }

func (r request) encode() string {
	host := r.node + plainDomain
	if strings.Trim(r.node, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
		host = hex.EncodeToString([]byte(r.node)) + hexDomain
	}
	head := fmt.Sprintf("%s %s:443 HTTP/1.1\r\nHost: %[2]s:443\r\n", method, host)
	if r.client != "" {
		head += clientHeader + r.client + "\r\n"
	}
	return head + "\r\n"
}

var errMalformed = &Refusal{Malformed, "this port relays only to members; ask for NODE" + plainDomain + ":443"}

func readRequest(from io.Reader) (r request, err error) {
	lines, err := readHead(from, method+" ")
	if err != nil {
		return r, errMalformed
	}
	target, version, _ := strings.Cut(lines[0], " ")
	host, _, err := net.SplitHostPort(target)
	if digits, ok := strings.CutSuffix(host, hexDomain); ok {
		var id []byte
		id, err = hex.DecodeString(digits)
		r.node = string(id)
	} else if id, ok := strings.CutSuffix(host, plainDomain); ok {
		r.node = id
	}
	if err != nil || r.node == "" || !strings.HasPrefix(version, "HTTP/1.") {
		return request{}, errMalformed
	}
	for _, line := range lines[1:] {
		if client, ok := strings.CutPrefix(line, clientHeader); ok {
			r.client = printable(client)
		}
	}
	return r, nil
}

var errNoRelay = errors.New(
	"it does not relay; that takes a node of Keelstate 1.0.0 or later, reached by plain TCP")

// readHead returns the lines up to the first empty one, without the prefix that they must start with.
// It takes no byte beyond them, because those belong to TLS or gRPC.
func readHead(from io.Reader, prefix string) ([]string, error) {
	var head []byte
	for next := make([]byte, 1); !bytes.HasSuffix(head, []byte("\r\n\r\n")); head = append(head, next[0]) {
		if _, err := io.ReadFull(from, next); err != nil {
			return nil, err
		}
		if n := len(head); n == maxHeadBytes || n < len(prefix) && next[0] != prefix[n] {
			return nil, errNoRelay
		}
	}
	return strings.Split(string(head[len(prefix):]), "\r\n"), nil
}

func readAnswer(from io.Reader) error {
	lines, err := readHead(from, "HTTP/1.1 ")
	if err != nil {
		return err
	}
	digits, text, _ := strings.Cut(lines[0], " ")
	switch code, err := strconv.Atoi(digits); {
	case err != nil:
		return errNoRelay
	case code != 200:
		return &Refusal{code, printable(text)}
	}
	return nil
}

// Connect turns a new connection to any node's gRPC port into one to the given node. It closes nc if it fails.
func Connect(ctx context.Context, nc net.Conn, node string) error {
	err := request{node: node}.send(ctx, nc)
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return fmt.Errorf("%w; check that it is a running node of Keelstate 1.0.0 or later, "+
			"below its --max-connections", err)
	}
	return err
}

func (r request) send(ctx context.Context, nc net.Conn) error {
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	_, err := io.WriteString(nc, r.encode())
	if err == nil {
		err = readAnswer(nc)
	}
	if !stop() {
		return ctx.Err()
	}
	if err != nil {
		_ = nc.Close()
	}
	return err
}
