package quota

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/jobs/flinkfmt"
	"github.com/keelstate/keelstate/internal/state/feed"
)

// maxBookkeepingBytes is the room for a keyspace's bookkeeping beyond its cap.
const maxBookkeepingBytes = 256 << 20

// IsBookkeeping reports whether a state has the notices or the resume points of Flink jobs. A job writes
// those to let go of old versions of its state, so a cap does not refuse them. Nor does it refuse the spans
// of a consumer, which needs new ones after a split before it can clear anything.
func IsBookkeeping(d *meta.Declaration) bool {
	if d != nil && d.Kind == state.KindJob.String() {
		return true
	}
	return d != nil && d.Kind == state.KindBranched.String() &&
		(strings.HasSuffix(d.Name, flinkfmt.NoticesSuffix) || strings.HasSuffix(d.Name, flinkfmt.PointsSuffix))
}

func isFeed(d *meta.Declaration) bool { return d.Kind == feed.Kind }

// storedOf sums up by keyspace the size of the states of one sort.
func storedOf(r Replica, states []*meta.Declaration, sort func(*meta.Declaration) bool) (map[string]uint64, error) {
	states = slices.DeleteFunc(slices.Clone(states), func(d *meta.Declaration) bool { return !sort(d) })
	if len(states) == 0 {
		return nil, nil
	}
	stored, _, err := r.StateBytes(states)
	return stored, err
}

// feedAdvice names the change feeds of a keyspace, which grow when data is removed. It is "" if they are empty.
func feedAdvice(v *meta.View, keyspace string, bytes uint64) string {
	var names []string
	for _, d := range v.States() {
		if source := v.StateByID(feed.Source(d.Function)); bytes > 0 && d.Keyspace == keyspace && isFeed(d) &&
			source != nil {
			names = append(names, strconv.Quote(source.Name))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("%d of those bytes are the change feed of %s, which removing keys does not shrink: "+
		"lower it with `keelctl state declare --feed-bytes`, or delete it with --no-feed; for the rest, ",
		bytes, strings.Join(names[:min(len(names), 5)], ", "))
}
