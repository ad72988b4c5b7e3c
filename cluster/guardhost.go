package cluster

import (
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/cluster/raftlog"
)

// guardHost implements fileguard.Node.
type guardHost struct{ n *Node }

func (h guardHost) RaftLog() *raftlog.Log               { return h.n.log }
func (h guardHost) RunningReplicas() []*replica.Replica { return h.n.runningReplicas() }
func (h guardHost) SystemReplica() *system.System       { return h.n.system.Load() }
func (h guardHost) SaveIdentity(dir string) error       { return new(h.n.Identity()).save(dir) }
func (h guardHost) CountRepair()                        { h.n.metrics.FileLosses.Inc() }
func (h guardHost) EncodedIdentity() ([]byte, error)    { return new(h.n.Identity()).encode() }
func (h guardHost) RewriteIdentity() error              { return h.n.changeIdentity(func(*Identity) {}) }
