package cluster

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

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

func (h guardHost) RepairIdentity() (bool, error) {
	for _, name := range []string{IdentityFile, identityCopy} {
		before, _ := new(h.n.Identity()).encode() // it was encoded when it was saved
		raw, err := os.ReadFile(filepath.Join(h.n.opts.DataDir, name))
		after, _ := new(h.n.Identity()).encode()
		if errors.Is(err, fs.ErrNotExist) || err == nil && !bytes.Equal(raw, before) && bytes.Equal(before, after) {
			return true, h.n.changeIdentity(func(*Identity) {})
		}
	}
	return false, nil
}
