package mixed

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

const (
	// An event puts rowsPerEvent rows, and deletes those of liveEvents before. Keys repeat after twice as many.
	rowsPerEvent, rowBytes, liveEvents = 4, 2 << 10, 8
	keptMarks                          = 3
	// liveBytes is what the kept marks read together.
	liveBytes = (liveEvents + keptMarks - 1) * rowsPerEvent * rowBytes
	// steadyFor outlasts a measurement of the stored bytes from before their flush.
	steadyFor = 3 * time.Second
)

// branching is a task that takes a mark after each event, and now and then continues from it on a new branch.
type branching struct {
	*sequencer
	state *keel.Branched
	// branch is empty if the next event must open one.
	branch      string
	writes, ids uint64
	// marks has the id of each kept mark by its event, which is also its label.
	marks map[int64]string
}

func branchedFeatures(w *sequencer) ([]*feature, error) {
	state, err := keel.DeclareBranched(w.ctx, w.keyspace(w.client, w.name), "rows")
	b := &branching{sequencer: w, state: state, marks: map[int64]string{}}
	f := &feature{name: "branched state", apply: b.apply, position: b.position, finish: b.finish}
	f.enough = func() error {
		if written := f.done.Load() * rowsPerEvent * rowBytes; written < 4*liveBytes {
			return fmt.Errorf("%d bytes leave too little garbage", written)
		}
		return nil
	}
	return []*feature{f}, err
}

func rowsOf(event int64, absent bool) (rows []keel.Row) {
	for i := int64(0); i < rowsPerEvent && event > 0; i++ {
		row := keel.Row{Key: []byte{byte(i), byte(event % (2 * liveEvents))}, Absent: absent}
		if !absent {
			row.Value = noise(event*rowsPerEvent+i, rowBytes)
		}
		rows = append(rows, row)
	}
	return rows
}

func (b *branching) apply(ctx context.Context, n int64) error {
	b.ids++
	batch := b.client.Batch()
	if b.branch != "" && n%25 == 0 { // a task that fails leaves rows that no mark reads
		batch.Add(b.state.WriteOp(b.name, b.branch, rowsOf(n+1, false)...), b.state.CloseOp(b.name, b.branch))
		b.branch = ""
	}
	if b.branch == "" {
		b.branch, b.writes = fmt.Sprint("b", b.ids), 0
		batch.Add(b.state.OpenOp(b.name, b.branch, b.marks[n-1], ""))
	}
	rows := append(rowsOf(n, false), rowsOf(n-liveEvents, true)...)
	b.writes, b.marks[n] = b.writes+uint64(len(rows)), fmt.Sprint("m", b.ids)
	batch.Add(b.state.WriteOp(b.name, b.branch, rows...),
		b.state.MarkOp(b.name, b.branch, b.marks[n], fmt.Sprint(n), b.writes))
	if n > keptMarks {
		batch.Add(b.state.ReleaseOp(b.name, b.marks[n-keptMarks]))
		delete(b.marks, n-keptMarks)
	}
	if _, err := batch.Commit(ctx); err != nil {
		return err
	}
	pause(ctx, 70*time.Millisecond)
	return b.checkMark(ctx, max(1, n-keptMarks+1))
}

func (b *branching) checkMark(ctx context.Context, n int64) error {
	var want []keel.Row
	for back := range int64(liveEvents) {
		want = append(want, rowsOf(n-back, false)...)
	}
	slices.SortFunc(want, func(a, b keel.Row) int { return bytes.Compare(a.Key, b.Key) })
	got, err := collected(b.state.Mark(b.name, b.marks[n]).Range(ctx, nil, nil))
	same := func(a, b keel.Row) bool { return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) }
	if err == nil && !slices.EqualFunc(got, want, same) {
		err = fmt.Errorf("the %d rows of the mark of event %d are not the %d that it had", len(got), n, len(want))
	}
	return err
}

// position forgets the branch, and finds the marks again.
func (b *branching) position(ctx context.Context) (newest int64, _ error) {
	b.branch, b.marks = "", map[int64]string{}
	holders, err := collected(b.state.Holders(ctx))
	for _, h := range holders {
		n, notANumber := strconv.ParseInt(h.Label, 10, 64)
		if notANumber != nil || !h.IsMark {
			return 0, fmt.Errorf("%s is left, and is no mark of an event", h.ID)
		}
		b.marks[n], newest = h.ID, max(newest, n)
		err = cmp.Or(err, b.checkMark(ctx, n))
	}
	if err == nil && len(holders) != int(min(newest, keptMarks)) {
		err = fmt.Errorf("the marks are %v", b.marks)
	}
	return newest, err
}

// finish waits until little more is stored than the marks read. A cap of one byte has the nodes flush and compact this
// keyspace, and no other.
func (b *branching) finish(ctx context.Context) error {
	if _, err := b.client.Batch().Add(b.state.CloseOp(b.name, b.branch)).Commit(ctx); err != nil {
		return err
	}
	remove := b.limit(b.name, keel.QuotaAmounts{StoredBytes: 1})
	since := time.Now()
	err := b.await("the garbage is gone", func() error {
		pause(ctx, 400*time.Millisecond)
		got, err := b.client.Quotas(ctx, b.named(b.name))
		if err != nil || len(got) != 1 || got[0].Partial {
			return cmp.Or(err, fmt.Errorf("the size is not known: %+v", got))
		}
		stored := got[0].Use.StoredBytes
		if stored < liveBytes || stored > 2*liveBytes {
			since = time.Now()
		}
		if time.Since(since) < steadyFor {
			return fmt.Errorf("%d bytes are stored, and the marks read %d", stored, liveBytes)
		}
		return nil
	})
	if err == nil {
		_, err = b.position(ctx)
	}
	return cmp.Or(err, remove(ctx))
}
