package console

import (
	"cmp"

	"github.com/keelstate/keelstate/internal/console/activity"
)

// Overview is all that the page shows. model.d.ts has the same types for the scripts.
type Overview struct {
	// Cluster is empty while the node has no metadata.
	Cluster    string `json:"cluster"`
	AnsweredBy string `json:"answeredBy"`
	Engine     string `json:"engine"`
	KeyGroups  int    `json:"keyGroups"`
	// Replication is how many replicas each shard should have.
	Replication int    `json:"replication"`
	Health      Health `json:"health"`

	Problems []Problem `json:"problems,omitempty"`
	Nodes    []Node    `json:"nodes,omitempty"`
	// Groups are the system group and then the shards, in key order.
	Groups      []Group      `json:"groups,omitempty"`
	States      []State      `json:"states,omitempty"`
	Checkpoints []Checkpoint `json:"checkpoints,omitempty"`
	Operations  []Operation  `json:"operations,omitempty"`
	Jobs        Jobs         `json:"jobs"`
	Activity    Activity     `json:"activity"`
}

// Health sums up the problems.
type Health string

// The values of Health.
const (
	Healthy        Health = "healthy"
	Degraded       Health = "degraded"
	Unavailable    Health = "unavailable"
	NotInitialized Health = "not initialized"
)

// Problem is something that an operator should look at.
type Problem struct {
	// Critical says that requests fail.
	Critical bool `json:"critical"`
	// Warning says that it is a risk, which does not change Health.
	Warning bool   `json:"warning,omitempty"`
	Title   string `json:"title"`
	Cause   string `json:"cause"`
	Remedy  string `json:"remedy,omitempty"`
	Command string `json:"command,omitempty"`
}

// Node is a member of the cluster.
type Node struct {
	ID       string `json:"id"`
	Address  string `json:"address"`
	Zone     string `json:"zone"`
	State    string `json:"state"`
	Version  string `json:"version"`
	UptimeMs int64  `json:"uptimeMs"`
	// Unreachable and NotReady hold the reason, if there is one.
	Unreachable string `json:"unreachable,omitempty"`
	NotReady    string `json:"notReady,omitempty"`
	// DownMs is how long an unreachable node has at least been silent.
	DownMs int64 `json:"downMs,omitempty"`
	// These are 0 if the node does not report them. Memory is that of the process.
	DiskFree    uint64 `json:"diskFree,omitempty"`
	DiskSize    uint64 `json:"diskSize,omitempty"`
	MemoryUsed  int64  `json:"memoryUsed,omitempty"`
	MemoryLimit int64  `json:"memoryLimit,omitempty"`
	// CertificateLeftMs is negative after the expiry.
	CertificateLeftMs int64 `json:"certificateLeftMs,omitempty"`
}

// Group is a shard with the key groups from Lo up to but not including Hi, or the
// system group, whose Hi is 0.
type Group struct {
	Name     string    `json:"name"`
	Lo       int       `json:"lo"`
	Hi       int       `json:"hi"`
	Leader   string    `json:"leader"`
	Replicas []Replica `json:"replicas"`
}

// The states that a replica has when it does not report one.
const (
	ReplicaUnreachable = "unreachable"
	ReplicaMissing     = "not started"
)

// Replica is one node's copy of a group.
type Replica struct {
	Node  string `json:"node"`
	State string `json:"state"`
	// Voter says that it should vote, and Votes that it does.
	Voter bool `json:"voter"`
	Votes bool `json:"votes"`
	// Lag is how many entries another replica has applied and this one has not.
	Lag    uint64 `json:"lag"`
	Bytes  uint64 `json:"bytes"`
	Damage string `json:"damage,omitempty"`
}

// State is a declared state. Non-keyed states have no keyspace.
type State struct {
	Keyspace  string `json:"keyspace"`
	Name      string `json:"name"`
	Kind      string `json:"kind"`
	Function  string `json:"function,omitempty"`
	TTLMs     uint64 `json:"ttlMs"`
	EventTime bool   `json:"eventTime"`
	Usage
}

// Usage is what a state uses in one replica of each of some shards. Nodes exchange it.
type Usage struct {
	Shards        int    `json:"shards"`
	Bytes         uint64 `json:"bytes"`
	BufferedBytes uint64 `json:"bufferedBytes"`
	// Accelerations counts shards by "switch=value".
	Accelerations map[string]int `json:"accelerations,omitempty"`
	// Census is nil unless the state is branched and a leader has counted it.
	Census *Census `json:"census,omitempty"`
}

// Census is what the leaders of some shards have counted of a branched state. A mark or
// branch counts once per partition.
type Census struct {
	Shards       int    `json:"shards"`
	Marks        int    `json:"marks"`
	Branches     int    `json:"branches"`
	GarbageBytes uint64 `json:"garbageBytes"`
	// OldestMs and OldestLabel are those of the oldest mark, if there is one.
	OldestMs    uint64 `json:"oldestMs,omitempty"`
	OldestLabel string `json:"oldestLabel,omitempty"`
}

func (c *Census) plus(o *Census) *Census {
	if c == nil || o == nil {
		return cmp.Or(c, o)
	}
	oldest := c
	if c.Marks == 0 || o.Marks > 0 && o.OldestMs < c.OldestMs {
		oldest = o
	}
	return &Census{c.Shards + o.Shards, c.Marks + o.Marks, c.Branches + o.Branches, c.GarbageBytes + o.GarbageBytes, oldest.OldestMs, oldest.OldestLabel}
}

// Plus returns the usage of both sets of shards.
func (u Usage) Plus(o Usage) Usage {
	sum := Usage{u.Shards + o.Shards, u.Bytes + o.Bytes, u.BufferedBytes + o.BufferedBytes, map[string]int{}, u.Census.plus(o.Census)}
	for _, part := range []Usage{u, o} {
		for name, shards := range part.Accelerations {
			sum.Accelerations[name] += shards
		}
	}
	return sum
}

// Checkpoint is a checkpoint or savepoint. Overview lists the newest first.
type Checkpoint struct {
	Number      uint64 `json:"number"`
	Savepoint   bool   `json:"savepoint"`
	Cancelled   bool   `json:"cancelled,omitempty"`
	Phase       string `json:"phase"`
	Error       string `json:"error,omitempty"`
	StartedMs   uint64 `json:"startedMs"`
	EndedMs     uint64 `json:"endedMs"`
	NewBytes    int64  `json:"newBytes"`
	ReusedBytes int64  `json:"reusedBytes"`
}

// Operation is a running or recent operation. Overview lists the running ones first.
type Operation struct {
	ID        uint64 `json:"id"`
	Kind      string `json:"kind"`
	Subject   string `json:"subject"`
	Phase     string `json:"phase"`
	Running   bool   `json:"running"`
	Error     string `json:"error,omitempty"`
	StartedMs uint64 `json:"startedMs"`
	// CopiedBytes of TotalBytes have arrived in the current step.
	CopiedBytes int64 `json:"copiedBytes"`
	TotalBytes  int64 `json:"totalBytes"`
}

// Activity is the recent load of the cluster.
type Activity struct {
	IntervalMs   int64            `json:"intervalMs"`
	GroupsPerBin int              `json:"groupsPerBin"`
	Points       []activity.Point `json:"points,omitempty"`
	// Missing names the nodes whose current load is not included, each with the reason.
	Missing []string `json:"missing,omitempty"`
}
