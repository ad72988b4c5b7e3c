package meta

import (
	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

// maxIdlePointChanges bounds one transaction. The next one makes the rest.
const maxIdlePointChanges = 1000

// IdlePoint is how long no job has continued a resume point (docs/resume-points.md). It counts only
// in its incarnation.
type IdlePoint struct {
	Point       string           `json:"point"`
	Incarnation base.Incarnation `json:"incarnation"`
	IdleMs      uint64           `json:"idle_ms"`
}

// IdlePoint returns the record of a resume point, or nil.
func (v *View) IdlePoint(id string) *IdlePoint { p, _ := v.idlePoints.Get(id); return p }

// IdlePoints returns all such records.
func (v *View) IdlePoints() []*IdlePoint { return v.idlePoints.Values() }

// SetIdlePointsTxn replaces all records. The transaction is empty if nothing changes.
func SetIdlePointsTxn(v *View, want []IdlePoint) (broadcast.Txn, error) {
	if err := v.RequireVersion(Version5, "the expiry of resume points"); err != nil {
		return broadcast.Txn{}, err
	}
	var b builder
	room := func() bool { return len(b.txn.Then) < maxIdlePointChanges }
	wanted := map[string]bool{}
	for _, p := range want {
		if have := v.IdlePoint(p.Point); room() && !wanted[p.Point] && (have == nil || *have != p) {
			b.put(kindIdlePoint, nameKey(kindIdlePoint, p.Point), p)
		}
		wanted[p.Point] = true
	}
	for _, p := range v.IdlePoints() {
		if room() && !wanted[p.Point] {
			b.delete(nameKey(kindIdlePoint, p.Point))
		}
	}
	return b.done()
}
