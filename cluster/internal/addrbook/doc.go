// Package addrbook remembers where the other nodes listen: in the file PEERS, and in memory
// what peers have said since the start. Every address is a hint.
//
// It must not know the network or the cluster's metadata.
//
// Concurrency: after Open, a Book is safe for concurrent use.
package addrbook
