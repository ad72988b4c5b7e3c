package cluster

import (
	"fmt"
	"time"

	"github.com/keelstate/keelstate/internal/store/memory"
)

// NodeResources is what a node can run out of. Zero fields are unknown or do not apply.
type NodeResources struct {
	DiskFree    uint64 `json:"diskFree,omitempty"`
	DiskSize    uint64 `json:"diskSize,omitempty"`
	MemoryUsed  int64  `json:"memoryUsed,omitempty"`
	MemoryLimit int64  `json:"memoryLimit,omitempty"`
	// CertificateLeft is the time until the node's certificate or one of its issuers
	// expires, and CertificateLifetime the whole validity of that one.
	CertificateLeft     time.Duration `json:"certificateLeftNs,omitempty"`
	CertificateLifetime time.Duration `json:"certificateLifetimeNs,omitempty"`
	// ClockMs is the node's wall clock.
	ClockMs uint64 `json:"clockMs,omitempty"`
	// LostFiles describes files that were recently deleted under the node, and written again.
	LostFiles string `json:"lostFiles,omitempty"`
}

func (n *Node) resources() NodeResources {
	r := NodeResources{DiskSize: n.disk.Total.Load(), ClockMs: n.wallMs(), LostFiles: n.files.Notice()}
	r.DiskFree = min(n.disk.Free.Load(), r.DiskSize)
	process := n.opts.Memory.Measure(memory.Process)
	r.MemoryUsed, r.MemoryLimit = process.Bytes, process.Limit
	if n.opts.Certificate != nil {
		issued, expires := n.opts.Certificate()
		r.CertificateLeft, r.CertificateLifetime = time.Until(expires), expires.Sub(issued)
	}
	return r
}

// expiredCertificate says why peers and clients refuse this node, or returns "".
func (n *Node) expiredCertificate() string {
	if n.opts.Certificate == nil {
		return ""
	}
	if _, expires := n.opts.Certificate(); time.Now().After(expires) {
		return fmt.Sprintf("the node's certificate or its CA expired at %s; replace the files in its --certs-dir", expires.Format(time.RFC3339))
	}
	return ""
}
