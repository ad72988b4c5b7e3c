package meta

import (
	"fmt"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

// The cluster versions (Cluster.FormatVersion). Nothing that a version adds is
// written before the cluster has reached it; docs/upgrades.md lists what that is.
const (
	// VersionInitial is that of the first release.
	VersionInitial = 1
	// VersionBootHistory requires a boot history of every node, and adds Node.Rejoin
	// and the sequence floor of restored shards.
	VersionBootHistory = 2
	// VersionStateModel adds broadcast and operator state, TTL, client functions and
	// value schemas.
	VersionStateModel = 2
	// VersionRescale adds the operations that change the nodes and the shard map.
	VersionRescale = 3
	// Version4 adds what docs/upgrades.md lists for it.
	Version4 = 4
	// Version5 adds what docs/upgrades.md lists for it.
	Version5 = 5
)

// Version is the cluster version, or 0 before the cluster is initialized.
func (v *View) Version() int {
	if c := v.Cluster(); c != nil {
		return c.FormatVersion
	}
	return 0
}

// RequireVersion refuses a feature that the cluster version does not allow yet. The
// version only grows, so an old view never allows too much.
func (v *View) RequireVersion(version int, feature string) error {
	if v.Version() >= version {
		return nil
	}
	return &base.Error{Cause: base.ErrPrecondition, Field: "cluster_version", Ordinal: -1, Hint: fmt.Sprintf(
		"%s needs cluster version %d, and the cluster is at %d; upgrade every node, then run: keelctl cluster upgrade finalize", feature, version, v.Version())}
}

// RaiseVersionTxn raises the cluster version, on the condition that the nodes are as
// the view shows them and no shard was placed since.
func RaiseVersionTxn(v *View, version int) (broadcast.Txn, error) {
	have := v.Cluster()
	if have == nil {
		return broadcast.Txn{}, base.ErrNotFounded
	}
	if have.FormatVersion >= version {
		return broadcast.Txn{}, nil
	}
	if v.FoundingUnderWay() && len(v.Shards()) > 0 {
		// Replicas that are being restored must agree on SequenceFloor.
		return broadcast.Txn{}, conflict("cluster_version", "the cluster is being initialized; finalize when that is done")
	}
	var b builder
	for _, n := range v.Nodes() {
		b.expect(nameKey(kindNode, string(n.ID)), n.Revision)
	}
	b.expectCounter(v, counterShard)
	next := *have
	next.FormatVersion = version
	b.replace(kindCluster, clusterKey, have.Revision, next)
	return b.done()
}

// maxFloorMs leaves 2^52 mutations before a sequence exceeds what a JSON number
// holds exactly.
const maxFloorMs = 1 << 52 / 1000

// SequenceFloor is where the sequence of a restored shard starts at least: the time
// of the cluster's initialization in Unix microseconds. It keeps versions above those
// that the source cluster gave out after its checkpoint (W6).
func (v *View) SequenceFloor() uint64 {
	if v.Version() < VersionBootHistory {
		return 0
	}
	return min(v.Cluster().CreatedMs, maxFloorMs) * 1000
}

// storedToken is empty while there may be nodes that refuse a checkpoint or rollback with a token.
func (v *View) storedToken(token string) string {
	if v.Version() < Version5 {
		return ""
	}
	return token
}
