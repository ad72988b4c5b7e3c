package overview

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/health"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/internal/console/activity"
)

// clusterActivity holds what the nodes have reported to this one.
type clusterActivity struct {
	sync.Mutex
	activity.Timeline
}

// ServeActivity answers MethodActivity.
func (b *Builder) ServeActivity(_ context.Context, _ base.NodeID, raw []byte) ([]byte, error) {
	var after activity.Cursor
	if err := json.Unmarshal(raw, &after); err != nil {
		return nil, base.Invalid("request", err.Error())
	}
	return json.Marshal(b.own.Report(after))
}

func (b *Builder) activity(ctx context.Context, st *health.Survey) console.Activity {
	out := console.Activity{IntervalMs: activity.Interval.Milliseconds(),
		GroupsPerBin: 1 << activity.BinShift(st.View.Cluster().KeyGroups)}
	missing := func(node base.NodeID, why any) {
		out.Missing = append(out.Missing, fmt.Sprintf("%s (%v)", node, why))
	}
	for node := range st.Unreachable {
		missing(node, "unreachable")
	}
	b.timeline.Lock()
	defer b.timeline.Unlock()
	cursors := map[base.NodeID]activity.Cursor{}
	for _, ns := range st.Nodes {
		cursors[ns.ID] = b.timeline.Cursor(string(ns.ID))
	}
	asked := time.Now()
	CallEach(ctx, b.node, MethodActivity, cursors, func(node base.NodeID, r activity.Report, err error) {
		switch {
		case errors.Is(err, base.ErrUnsupported):
			missing(node, "older release")
		case err != nil:
			missing(node, err)
		default:
			b.timeline.Add(string(node), r, time.Now())
		}
	})
	slices.Sort(out.Missing)
	out.Points = b.timeline.Points(asked)
	return out
}
