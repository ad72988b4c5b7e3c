package nonkeyed

import (
	"strings"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// From cluster version 4, a keyspace has room that a neighbour cannot take. With a quota
// that is what the quota reserves. The others share MaxTotalBytes as before, and when
// that is full each may still grow to OwnBytes.
const (
	// OwnBytes holds the largest operator list as it is stored.
	OwnBytes = 2 << 20
	// maxUnreservedBytes bounds the shared room together with all use of OwnBytes.
	maxUnreservedBytes = 2 * MaxTotalBytes
	// MaxClusterBytes bounds everything (NK2).
	MaxClusterBytes = maxUnreservedBytes + meta.MaxReservedBytes
)

// KeyspaceOf returns the keyspace that a name belongs to: the name up to its last dot.
func KeyspaceOf(name string) string {
	if i := strings.LastIndexByte(name, '.'); i >= 0 {
		return name[:i]
	}
	return name
}

// BytesOf is what the states of a keyspace take. It visits all their rows.
func BytesOf(v *meta.View, keyspace string) (bytes int) {
	for _, kind := range []string{mapsPrefix, listsPrefix} {
		names := liveSpace(v).data() + kind
		for _, after := range []string{"/", "."} {
			v.Snapshot().Scan(names+keyspace+after, "", func(key string, e *broadcast.Entry) bool {
				if name, _, _ := strings.Cut(key[len(names):], "/"); KeyspaceOf(name) == keyspace {
					bytes += rowBytes(key, e.Value)
				}
				return true
			})
		}
	}
	return bytes
}

// checkRoom refuses to add growth bytes to a keyspace in a cluster that holds total.
// It counts rows only where the total does not decide.
func checkRoom(v *meta.View, keyspace string, total, growth int) error {
	if growth <= 0 {
		return nil
	}
	after := total + growth
	if q := v.Quota(keyspace); q != nil && q.NonKeyedBytes > 0 && after <= MaxClusterBytes {
		if uint64(after) <= q.NonKeyedBytes {
			return nil
		}
		if own := BytesOf(v, keyspace); uint64(own+growth) > q.NonKeyedBytes {
			return refusal(base.ErrQuota, "non_keyed_bytes", "the broadcast and operator state of keyspace %q holds %d of at most %d bytes, and this write adds %d; "+
				"remove entries, or raise the limit with `keelctl quota set --non-keyed-bytes`", keyspace, own, q.NonKeyedBytes, growth)
		}
		return nil
	}
	if after <= MaxTotalBytes {
		return nil
	}
	if v.Version() < meta.Version4 {
		return refusal(base.ErrTooLarge, "total_bytes", "broadcast and operator state hold %d of at most %d bytes, and this write adds %d; "+
			"remove entries, or use keyed state", total, MaxTotalBytes, growth)
	}
	own, unreserved := BytesOf(v, keyspace), after
	for _, q := range v.Quotas() {
		if q.NonKeyedBytes > 0 {
			unreserved -= int(min(uint64(BytesOf(v, q.Keyspace)), q.NonKeyedBytes))
		}
	}
	if after <= MaxClusterBytes && (unreserved <= MaxTotalBytes || own+growth <= OwnBytes && unreserved <= maxUnreservedBytes) {
		return nil
	}
	return refusal(base.ErrTooLarge, "total_bytes", "the %d bytes that keyspaces share for broadcast and operator state are full; keyspace %q holds %d, and this write adds %d; "+
		"remove entries, use keyed state, or reserve space with `keelctl quota set --non-keyed-bytes`", MaxTotalBytes, keyspace, own, growth)
}
