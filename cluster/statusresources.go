package cluster

import (
	"fmt"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/health"
	"github.com/keelstate/keelstate/internal/store/memory"
)

// NodeResources is what a node can run out of. Zero fields are unknown or do not apply.
type NodeResources health.Resources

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
