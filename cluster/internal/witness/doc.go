// Package witness keeps old copies and clones of data directories out of a cluster (CL8). It
// records this node's boots, judges the processes that claim to be other nodes, hears their
// judgement of this one, and carries out the operator's two ways back: a rejoin, and accepting
// data loss. The histories and their rules are in package ancestry, the messages in
// docs/formats/boot-history.md.
//
// It must not know package cluster, shards' replicas or a storage engine.
//
// Concurrency: Load, Ask and Record run one after the other before the node starts. After
// that a Witness is safe for concurrent use.
package witness
