package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/intercept"
	"github.com/keelstate/keelstate/internal/state/owner"
)

// Other jobs can spoil this one's results: by its timers, its state or its consumer group.

// desertedAfter is in units of Options.Interval.
const desertedAfter = 75

// sighting is since when a partition's first span has had a stamp.
type sighting struct {
	stamp uint64
	since time.Time
}

// checkNeighbours compares the job, which has these spans, with the others of its keyspace.
func (w *worker) checkNeighbours(ctx context.Context, own owner.Spans) error {
	self := w.Job.Declaration()
	states, err := w.client.States(ctx, self.Keyspace)
	for _, d := range states {
		if d.Kind != keel.KindJob || d.ID == self.ID {
			continue
		}
		var others owner.Spans
		job, err := keel.OpenJob(ctx, w.client.Keyspace(d.Keyspace, d.KeyType), d.Name)
		if err == nil {
			_, store := intercept.Of(job)
			others, err = store.Spans(ctx)
		}
		if err != nil && !errors.Is(err, keel.ErrUndeclared) {
			return err
		}
		if text := w.clash(own, d, others); text != "" {
			return keel.NewError(keel.ErrConflict, keel.OutcomeNotApplied, self.Name, text)
		}
	}
	return err
}

// clash lets the older job keep a set of timers that two have taken at the same moment.
func (w *worker) clash(own owner.Spans, other keel.Declaration, others owner.Spans) string {
	read := func(s owner.Span) bool { return s.Next > 0 && w.isOfTopic(s.Partition) }
	if len(own) == 0 && !slices.Contains(w.OtherGroups, other.Name) && others.Any(read) {
		return fmt.Sprintf("the job %q has applied the topic %s to this keyspace, and a new group would do that "+
			"again; keep the group's name, or if this job has states of its own, name that one in OtherGroups",
			other.Name, w.Topic)
	}
	for _, set := range w.Timers {
		fires := func(s owner.Span) bool { return s.Timers.Has(set.ID) }
		if others.Any(fires) && (!own.Any(fires) || other.ID < w.Job.Declaration().ID) {
			return fmt.Sprintf("the job %q fires the timers %q; give this job a set of its own, or if that one has "+
				"ended for good, remove it with: keelctl state drop", other.Name, set.Name)
		}
	}
	return ""
}

// reportDeserted warns of a partition that has no worker, or one that has long stored none of its records.
func (w *worker) reportDeserted(stored owner.Spans) {
	w.sightings = append(w.sightings, make([]sighting, max(len(w.extent.Partitions)-len(w.sightings), 0))...)
	for i, has := range w.extent.Partitions {
		var first owner.Span
		if spans := stored[w.nameOf(int32(i))]; len(spans) > 0 {
			first = spans[0]
		}
		served := w.partitions[int32(i)] != nil || first.Label != "" && int64(first.Next) >= has.End
		if seen := &w.sightings[i]; served || seen.stamp != first.Stamp || seen.since.IsZero() {
			*seen = sighting{first.Stamp, time.Now()}
		} else if time.Since(seen.since) > desertedAfter*w.Interval {
			w.warn("no worker of this job advances a partition, so its records and the event timers wait",
				fmt.Errorf("partition %d; unless its worker is slow or a transaction is open, another program or a "+
					"copy of this job uses the same consumer group; give that one a group of its own", i))
		}
	}
}
