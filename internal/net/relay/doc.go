// Package relay connects a client to any member of a cluster through the gRPC port of one of them. The
// client asks with HTTP's CONNECT, and the node then only copies bytes (docs/formats/relay.md). So TLS, roles,
// order and flow control stay between the client and the member that it asked for.
//
// It must not know gRPC, or how nodes reach each other.
//
// Concurrency: a Relay is safe for concurrent use. A relayed connection takes the goroutine that first uses it
// and one more, and both end with the connection or at Close.
//
// Invariants:
//
//	RL1  A request names a member by its id. No address from a client is ever dialled.
//	RL2  A connection is relayed at most once.
//	RL3  Only a member can say which client a connection comes from.
package relay
