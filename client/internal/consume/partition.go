package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/keelstate/keelstate/internal/base/shell"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

var errResharded = errors.New("the shards have changed")

// progress is an offset with its epoch, and a watermark, as in owner.Span.
type progress struct{ next, epoch, watermark uint64 }

type partition struct {
	id    int32
	name  string
	spans []*span
	// progress is that of the batches that were sent, and polled the offset after the records that were queued.
	progress
	polled     int64
	lastRecord time.Time
	idle       bool
	// checked is the newest epoch that is known to begin after what the job has read.
	checked uint64
}

// span has what the cluster has confirmed, and what it will have if all flights succeed.
type span struct {
	of           *partition
	stored, sent owner.Span
}

func (p *partition) spanOf(g keygroup.Group) *span {
	return p.spans[sort.Search(len(p.spans), func(i int) bool { return p.spans[i].sent.Hi > uint32(g) })]
}

// offsets returns the lowest and the highest offset of the stored spans.
func (p *partition) offsets() (low, high int64) {
	byOffset := func(a, b *span) int { return cmp.Compare(a.stored.Next, b.stored.Next) }
	return int64(slices.MinFunc(p.spans, byOffset).stored.Next), int64(slices.MaxFunc(p.spans, byOffset).stored.Next)
}

func (w *worker) nameOf(partition int32) string { return fmt.Sprint(w.Topic, "-", partition) }

func (w *worker) isOfTopic(partition string) bool {
	number, ok := strings.CutPrefix(partition, w.Topic+"-")
	return ok && strings.Trim(number, "0123456789") == ""
}

func (w *worker) keyGroups() int { return int(w.shards[len(w.shards)-1].Hi) }

// acquire fences the previous workers of the assigned partitions that this one does not hold yet.
func (w *worker) acquire(ctx context.Context) error {
	if err := w.Settle(ctx); err != nil {
		return err
	}
	if w.partitions == nil {
		w.partitions, w.shards = map[int32]*partition{}, w.Shards()
	}
	stored, err := w.verify(ctx)
	if err == nil {
		err = cmp.Or(w.checkTopic(stored), w.measure(ctx))
	}
	if err != nil {
		return err
	}
	w.raiseWatermark(stored)
	var fresh []*partition
	var spans []*span
	for _, id := range w.assigned {
		if w.partitions[id] == nil {
			p, err := w.tile(ctx, id, stored)
			if err != nil {
				return err
			}
			fresh, spans = append(fresh, p), append(spans, p.spans...)
		}
	}
	take := func(s *span) { s.sent.Label, s.sent.Timers, s.sent.Starved = w.label, w.runner.Timers, false }
	if err := w.store(ctx, spans, true, take); err != nil {
		return err
	}
	for _, p := range fresh {
		w.partitions[p.id] = p
	}
	for _, p := range fresh {
		if err := w.position(ctx, p); err != nil {
			return err
		}
	}
	return w.seek()
}

func (w *worker) checkTopic(stored owner.Spans) error {
	for name := range stored {
		if !w.isOfTopic(name) {
			return Fatal{fmt.Errorf("the job %s has read the partition %q, which is not of the topic %s; use another "+
				"group, or remove the old partitions with: keelctl job forget",
				w.Job.Declaration().Name, name, w.Topic)}
		}
	}
	return nil
}

// tile plans a span for each shard. Key groups without a position get the one at which a new job starts.
func (w *worker) tile(ctx context.Context, id int32, stored owner.Spans) (*partition, error) {
	if int(id) >= len(w.extent.Partitions) {
		return nil, fmt.Errorf("the group has assigned partition %d, which the topic does not have", id)
	}
	p := &partition{id: id, name: w.nameOf(id), lastRecord: time.Now()}
	var cuts []uint32
	for _, shard := range w.shards {
		cuts = append(cuts, uint32(shard.Lo))
	}
	start, given := w.Start[id]
	if has := w.extent.Partitions[id]; !given {
		start = has.Start
	} else if len(stored[p.name]) == 0 && (start < has.Start || start > has.End) {
		return nil, Fatal{fmt.Errorf("topic %s, partition %d: Start has the offset %d; use one from %d to %d",
			w.Topic, id, start, has.Start, has.End)}
	}
	tiles, lost := owner.Tile(p.name, stored[p.name], cuts, w.keyGroups())
	for _, t := range tiles {
		if t.CommittedMs == 0 {
			t.Next, t.Source = uint64(start), w.extent.ID
		}
		p.spans = append(p.spans, &span{p, t, t})
	}
	if lost {
		return p, w.handle(ctx, &Problem{Partition: id, Offset: start, Cause: ErrLost,
			Remedy: "restore a checkpoint, let OnProblem accept that those key groups start anew, or " +
				w.resetRemedy(p, "N")})
	}
	return p, nil
}

func (w *worker) resetRemedy(p *partition, offset any) string {
	d := w.Job.Declaration()
	return fmt.Sprintf("stop the workers and run: keelctl job reset %s %s %s --offset %v",
		shell.Word(d.Keyspace), shell.Word(d.Name), p.name, offset)
}

// position decides where a partition continues, once the topic is known to have that offset.
func (w *worker) position(ctx context.Context, p *partition) error {
	has := w.extent.Partitions[p.id]
	foreign := func(s *span) bool { return s.stored.Source != "" && s.stored.Source != w.extent.ID }
	low, high := p.offsets()
	if slices.ContainsFunc(p.spans, func(s *span) bool { return !foreign(s) && int64(s.stored.Next) > has.End }) {
		return w.truncated(p, high, "N", fmt.Sprintf("it has only the offsets [%d, %d); N is its end if nothing was "+
			"produced since, and otherwise a worker names N once the partition has regrown", has.Start, has.End))
	}
	var problem *Problem
	if slices.ContainsFunc(p.spans, foreign) {
		problem = &Problem{Offset: high, Cause: ErrRecreated}
	} else if low < has.Start {
		problem = &Problem{Offset: low, Cause: ErrRemoved}
	}
	if problem != nil {
		problem.Partition = p.id
		problem.Remedy = fmt.Sprintf("the partition now has the offsets [%d, %d); to apply all of them to the state "+
			"as it is, let OnProblem accept this", has.Start, has.End)
		if errors.Is(problem, ErrRecreated) || high <= has.Start { // or a reset would take some key groups back
			problem.Remedy += ", or " + w.resetRemedy(p, has.Start)
		}
		if err := w.handle(ctx, problem); err != nil {
			return err
		}
		err := w.store(ctx, p.spans, false, func(s *span) {
			if foreign(s) || int64(s.stored.Next) < has.Start {
				s.sent.Next, s.sent.Epoch, s.sent.Source = uint64(has.Start), 0, w.extent.ID
			}
		})
		if err != nil {
			return err
		}
	}
	p.polled, _ = p.offsets()
	p.progress = progress{next: uint64(p.polled), watermark: p.spans[0].stored.Watermark}
	for _, s := range p.spans {
		p.watermark = min(p.watermark, s.stored.Watermark)
	}
	return nil
}

func (w *worker) seek() error {
	offsets := map[int32]int64{}
	for id, p := range w.partitions {
		offsets[id], p.checked = w.firstRead(p), 0
	}
	return w.Source.Seek(w.extent.ID, offsets)
}

// release stores where the partitions are that the worker does not keep, and lets go of them.
func (w *worker) release(ctx context.Context, keep []int32) error {
	gone := func(id int32, _ *partition) bool { return !slices.Contains(keep, id) }
	var spans []*span
	for id, p := range w.partitions {
		if gone(id, p) {
			spans = append(spans, p.spans...)
		}
	}
	if len(spans) == 0 {
		return nil
	}
	err := w.Settle(ctx)
	if err == nil || errors.Is(err, errAgain) {
		err = w.store(ctx, spans, false, func(s *span) {
			w.catchUp(s)
			s.sent.Label, s.sent.Starved = "", false
		})
	}
	if err != nil {
		return err
	}
	w.commit(ctx)
	maps.DeleteFunc(w.partitions, gone)
	w.queue, w.sweeps = slices.DeleteFunc(w.queue, func(e *entry) bool { return gone(e.Partition, nil) }), nil
	return w.seek()
}

// verify reads the job's spans. It fails if one of the worker's has a stamp that the worker has not given it.
func (w *worker) verify(ctx context.Context) (owner.Spans, error) {
	stored, err := w.Spans(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range w.partitions {
		for _, s := range p.spans {
			if !slices.ContainsFunc(stored[p.name], func(t owner.Span) bool {
				return t.Lo == s.sent.Lo && s.stored.Stamp <= t.Stamp && t.Stamp <= s.sent.Stamp
			}) {
				return nil, fmt.Errorf("another worker, a reset or a rollback has taken partition %d", p.id)
			}
		}
	}
	w.verified = time.Now()
	return stored, w.checkShards()
}

func (w *worker) checkShards() error {
	if !slices.Equal(w.shards, w.Shards()) {
		return errResharded
	}
	return nil
}
