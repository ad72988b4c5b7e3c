package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/backup"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
)

// Checks of a process that is to be added or to replace a node. They change nothing.

const candidateTimeout = 3 * time.Second

// candidate answers an admission that is a probe.
type candidate struct {
	Versions upgrade.Range `json:"versions"`
	HasStore bool          `json:"hasStore,omitempty"`
	StoreURI string        `json:"storeUri,omitempty"`
	// ObjectError is why the object named in the probe was not found.
	ObjectError string `json:"objectError,omitempty"`
}

func (n *Node) describeCandidate(ctx context.Context, object string) candidate {
	c := candidate{Versions: n.upgrade.Supports(), HasStore: n.opts.Objects != nil,
		StoreURI: strings.TrimSuffix(n.opts.ObjectsURI, "/")}
	if c.HasStore && object != "" {
		ctx, cancel := context.WithTimeout(ctx, candidateTimeout*2/3)
		defer cancel()
		if _, err := n.opts.Objects.Stat(ctx, object); err != nil {
			c.ObjectError = err.Error()
		}
	}
	return c
}

// checkCandidate completes the intent of an add or replace, or refuses it.
func (n *Node) checkCandidate(ctx context.Context, v *meta.View, facts *rescale.Facts, want *rescale.Intent) error {
	if want.Kind != meta.OperationAdd && want.Kind != meta.OperationReplace || rescale.Started(v, want.Token) != nil {
		return nil
	}
	if err := ValidateNodeID(want.Node); err != nil {
		return err
	}
	if want.Kind == meta.OperationReplace && want.RaftAddr == "" {
		want.RaftAddr, _ = n.resolve(want.Node)
	} else if !isHostPort(want.RaftAddr) {
		return base.Invalid("raft_addr", fmt.Sprintf("%q is not host:port; give the node's --raft-addr, like n4.example:7411", want.RaftAddr))
	}
	plan, err := rescale.NewPlan(v, n.wallMs(), facts, *want)
	if err != nil || plan.Operation == 0 {
		return err
	}
	_, generation, _ := base.ReplicaID(n.system.Load().SystemReplica(want.Node)).Split()
	want.Used = meta.NodeRejoin{Epoch: max(n.witness.Epoch(want.Node), n.wallMs()), SystemGeneration: generation}
	want.Disk, err = n.probeCandidate(ctx, v, want.Node, want.RaftAddr)
	return err
}

func isHostPort(addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	number, portErr := strconv.ParseUint(port, 10, 16)
	return err == nil && portErr == nil && number != 0 && host != "" && !net.ParseIP(host).IsUnspecified()
}

func (n *Node) probeCandidate(ctx context.Context, v *meta.View, node base.NodeID, addr string) (base.DiskID, error) {
	// One store can have several names, so a checkpoint is the better evidence.
	probe := admission{Node: node, Probe: true}
	if last := v.LastCheckpoint(); last != nil {
		probe.Object = backup.CheckpointKey(v, last)
	}
	own := n.describeCandidate(ctx, probe.Object)
	if own.ObjectError != "" {
		probe.Object = ""
	}
	msg, err := json.Marshal(probe)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, candidateTimeout)
	defer cancel()
	var c candidate
	id, raw, err := n.transport.Inspect(ctx, node, addr, msg)
	if raw != nil {
		err = json.Unmarshal(raw, &c)
	}
	var why string
	switch cluster := v.Cluster(); {
	case errors.Is(err, transport.ErrNoHandshake):
		why = "does not answer like a Raft port; give its --raft-addr, not its gRPC, HTTP or gossip address"
	case err != nil && !errors.Is(err, base.ErrInvalid): // older builds find a probe invalid
		why = fmt.Sprintf("%s %s (%v); start it on an empty data directory, and give its --raft-addr as %s=HOST:PORT",
			base.CandidateUnreachable, n.opts.NodeID, err, node)
	case id.Node != node:
		why = fmt.Sprintf("calls itself %q; correct the id or the address", id.Node)
	case id.Cluster == cluster.ID:
		why = "runs on a data directory that this cluster has used; start it on an empty one"
	case id.Cluster != "":
		why = fmt.Sprintf("belongs to another cluster, %s; check the address, or start it on an empty data directory", id.Cluster)
	case id.Engine != cluster.Engine:
		why = fmt.Sprintf("runs engine %q; start it on an empty data directory with --engine %s", id.Engine, cluster.Engine)
	case !c.Versions.Has(v.Version()):
		why = fmt.Sprintf("runs a build that does not support cluster version %d; upgrade it to the build of the other nodes", v.Version())
	case own.HasStore && !c.HasStore:
		why = fmt.Sprintf("has no object store; start it with --object-store %s", own.StoreURI)
	case own.HasStore && c.ObjectError != "":
		why = fmt.Sprintf("does not find the newest checkpoint in its object store (%s); give it access to %s", c.ObjectError, own.StoreURI)
	case own.HasStore && probe.Object == "" && c.StoreURI != own.StoreURI:
		why = fmt.Sprintf("has another object store, %q; start it with --object-store %s, or, if both name one store, take a checkpoint first", c.StoreURI, own.StoreURI)
	default:
		return id.Disk, nil
	}
	return "", &base.Error{Cause: base.ErrPrecondition, Field: "node", Ordinal: -1, Hint: fmt.Sprintf("node %s at %s %s", node, addr, why)}
}
