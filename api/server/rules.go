package server

import "github.com/keelstate/keelstate/internal/net/certs"

// rule says who may call a method when TLS is on. An admin may call every method that
// has a rule. A method without one is denied to all.
type rule uint8

const (
	// anyone needs no certificate.
	anyone rule = 1 << iota
	// readers and writers have the role for some keyspace. Which keyspace a request
	// needs is decided in scope.go, which denies the messages that it does not know.
	readers
	writers
	nodes
	admins
	// audited calls are logged with the caller's identity.
	audited
)

var rules = map[string]rule{
	"/grpc.health.v1.Health/Check": anyone,
	"/grpc.health.v1.Health/List":  anyone,
	"/grpc.health.v1.Health/Watch": anyone,

	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      readers,
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": readers,

	"/keelstate.v1.State/Read":        readers,
	"/keelstate.v1.State/ReadStream":  readers,
	"/keelstate.v1.State/Scan":        readers,
	"/keelstate.v1.State/Write":       writers,
	"/keelstate.v1.State/WriteStream": writers,

	"/keelstate.v1.Cluster/GetTopology":      readers | nodes,
	"/keelstate.v1.Cluster/WatchTopology":    readers | nodes,
	"/keelstate.v1.Cluster/ListStates":       readers,
	"/keelstate.v1.Cluster/DeclareState":     readers | audited,
	"/keelstate.v1.Cluster/DropState":        writers | audited,
	"/keelstate.v1.Cluster/OpenSession":      writers,
	"/keelstate.v1.Cluster/KeepAliveSession": writers,
	"/keelstate.v1.Cluster/CloseSession":     writers,

	"/keelstate.v1.NonKeyed/GetEntry":        readers,
	"/keelstate.v1.NonKeyed/Watch":           readers,
	"/keelstate.v1.NonKeyed/GetElements":     readers,
	"/keelstate.v1.NonKeyed/List":            readers,
	"/keelstate.v1.NonKeyed/WaitForRevision": readers,
	"/keelstate.v1.NonKeyed/Write":           writers,

	"/keelstate.v1.Tuning/ExplainState": readers,
	"/keelstate.v1.Tuning/GetMemory":    admins,
	"/keelstate.v1.Tuning/SetSwitches":  admins | audited,

	"/keelstate.v1.Quotas/ListQuotas": readers,
	"/keelstate.v1.Quotas/SetQuota":   admins | audited,

	"/keelstate.v1.JobControl/ListJobs": readers,
	"/keelstate.v1.JobControl/DropJob":  writers | audited,

	"/keelstate.v1.Checkpoints/ListParticipants":      writers,
	"/keelstate.v1.Checkpoints/GetParticipant":        writers,
	"/keelstate.v1.Checkpoints/WaitCheckpoint":        writers,
	"/keelstate.v1.Checkpoints/AcknowledgeCheckpoint": writers,
	"/keelstate.v1.Checkpoints/AwaitCheckpoint":       writers,
	"/keelstate.v1.Checkpoints/RegisterParticipant":   writers | audited,
	"/keelstate.v1.Checkpoints/UnregisterParticipant": writers | audited,
	"/keelstate.v1.Checkpoints/ListCheckpoints":       admins,
	"/keelstate.v1.Checkpoints/GetCheckpoint":         admins,
	"/keelstate.v1.Checkpoints/GetRollback":           admins,
	"/keelstate.v1.Checkpoints/CreateCheckpoint":      admins | audited,
	"/keelstate.v1.Checkpoints/VerifyCheckpoint":      admins | audited,
	"/keelstate.v1.Checkpoints/DeleteCheckpoint":      admins | audited,
	"/keelstate.v1.Checkpoints/RollBack":              admins | audited,
	"/keelstate.v1.Checkpoints/AbortRollback":         admins | audited,

	"/keelstate.v1.Admin/Status":         admins,
	"/keelstate.v1.Admin/NodeStatus":     admins,
	"/keelstate.v1.Admin/ListOperations": admins,
	"/keelstate.v1.Admin/InitCluster":    admins | audited,
	"/keelstate.v1.Admin/TransferLeader": admins | audited,
	"/keelstate.v1.Admin/HashShard":      admins | audited,
	"/keelstate.v1.Admin/SnapshotShard":  admins | audited,
	"/keelstate.v1.Admin/CompactShard":   admins | audited,
	"/keelstate.v1.Admin/ScrubShard":     admins | audited,

	"/keelstate.v1.Maintenance/GetUpgradeStatus": admins,
	"/keelstate.v1.Maintenance/FinalizeUpgrade":  admins | audited,
	"/keelstate.v1.Maintenance/RejoinNode":       admins | audited,

	"/keelstate.v1.CheckpointControl/CancelCheckpoint": admins | audited,

	"/keelstate.v1.Recovery/RecoverCluster": admins | audited,

	"/keelstate.v1.Rescale/StartRescale":   admins | audited,
	"/keelstate.v1.Rescale/AbortOperation": admins | audited,
}

func (r rule) allows(id *certs.Identity) bool {
	return r != 0 && id.Admin ||
		r&nodes != 0 && id.Node ||
		r&(readers|writers) != 0 && len(id.Write) > 0 ||
		r&readers != 0 && len(id.Read) > 0
}

// flag is the flag of keelctl certs client that grants the least sufficient role.
func (r rule) flag() string {
	switch {
	case r&readers != 0:
		return "--read KEYSPACE"
	case r&writers != 0:
		return "--write KEYSPACE"
	}
	return "--admin"
}
