package meta

import (
	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

// What the users' part of the map needs of the metadata.

// counterIncarnation is written by each rollback, for its revision.
const counterIncarnation = "incarnation"

// IncarnationStart is the revision of the latest rollback, or 0 if there was none
// since VersionStateModel.
func (v *View) IncarnationStart() base.Revision {
	if c, ok := v.counters.Get(counterIncarnation); ok {
		return c.revision
	}
	return 0
}

// ClusterUnchanged is the condition that the incarnation and the version of an
// initialized cluster are still those of the view.
func (v *View) ClusterUnchanged() broadcast.Condition {
	return broadcast.IfRevision(clusterKey, v.Cluster().Revision)
}

// CheckName refuses a name that cannot be one part of a key of the map.
func CheckName(field, name string) error { return checkName(field, name) }
