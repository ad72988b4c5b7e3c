package mixed

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"

	keel "github.com/keelstate/keelstate/client"
)

// The resident state is a ring. Each event replaces the oldest value, and the first residentKeys events fill it.
const residentKeys, residentBytes = 2048, 4 << 10

// resident is state of a constant size that lives as long as the cluster.
type resident struct {
	*sequencer
	values *keel.Value[[]byte]
}

// residentHandover is what an episode leaves for the next.
type residentHandover struct {
	Events int64 `json:"events"`
}

func residentFeatures(w *sequencer) ([]*feature, error) {
	var left residentHandover
	values, err := keel.DeclareValue(w.ctx, w.client.Keyspace("resident", keel.String.Type()), "ring", keel.Bytes)
	// An episode that does not finish leaves no position, so the next one fills the ring again.
	if err = cmp.Or(err, w.env.Load(&left), w.env.Save(residentHandover{})); err != nil {
		return nil, err
	}
	r := resident{w, values}
	f := &feature{name: "resident state", apply: r.apply, position: r.position}
	f.done.Store(max(left.Events, residentKeys))
	f.finish = func(ctx context.Context) error {
		got, err := r.position(ctx)
		if err == nil && got != f.done.Load() {
			err = fmt.Errorf("the resident state has %d events, not %d", got, f.done.Load())
		}
		return cmp.Or(err, w.env.Save(residentHandover{got}))
	}
	if left.Events == 0 {
		err = r.fill(w.ctx)
	}
	return []*feature{f}, err
}

func residentKey(event int64) string { return fmt.Sprint(event % residentKeys) }

func residentValue(event int64) []byte {
	return binary.BigEndian.AppendUint64(noise(event, residentBytes), uint64(event))
}

// eventOf returns 0 unless an event has written the value.
func eventOf(value []byte) int64 {
	if len(value) == residentBytes+8 {
		if event := int64(binary.BigEndian.Uint64(value[residentBytes:])); bytes.Equal(value, residentValue(event)) {
			return event
		}
	}
	return 0
}

func (r resident) fill(ctx context.Context) (err error) {
	for n := int64(0); n < residentKeys && err == nil; {
		batch := r.client.Batch()
		for range 64 {
			n++
			batch.Add(r.values.SetOp(residentKey(n), residentValue(n)))
		}
		_, err = batch.Commit(ctx)
	}
	return err
}

func (r resident) apply(ctx context.Context, n int64) error {
	old, _, err := r.values.Get(ctx, residentKey(n))
	if err != nil {
		return err
	}
	if got := eventOf(old); got != n-residentKeys {
		return fmt.Errorf("key %s has %d bytes of event %d, not of %d", residentKey(n), len(old), got, n-residentKeys)
	}
	_, err = r.values.Set(ctx, residentKey(n), residentValue(n))
	return err
}

// position reads the whole ring, which must have the newest events without a gap.
func (r resident) position(ctx context.Context) (newest int64, _ error) {
	rows, err := collected(r.values.Rows(ctx, keel.ScanOptions{}))
	if err != nil {
		return 0, err
	}
	found := map[int64]bool{}
	for _, row := range rows {
		event := eventOf(row.Value)
		found[event], newest = true, max(newest, event)
	}
	for n := newest; n > newest-residentKeys; n-- {
		if n <= 0 || !found[n] || len(rows) != residentKeys {
			return 0, fmt.Errorf("the %d resident values end with event %d, and lack event %d", len(rows), newest, n)
		}
	}
	return newest, nil
}
