package owner

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"
)

// A model of docs/partition-ownership.md. Each key group has one key, whose value lists the records that it has
// taken. Workers start at any time, also for a partition that has one, and pause between any two requests.

const modelGroups, modelRecords = 6, 40

type modelRecord struct{ partition, offset int }

type spanModel struct {
	*rand.Rand
	without string     // a rule that the workers leave out
	topic   [][]uint32 // keys, by partition and offset
	cuts    []uint32   // where shards begin
	stamp   uint64
	modelStore
}

type modelStore struct {
	spans  [3][modelGroups]Span
	values [modelGroups][]modelRecord
}

// write is one atomic request. read has the values that it was computed from.
func (m *spanModel) write(p int, s *Span, read, written map[uint32][]modelRecord) bool {
	if m.spans[p][s.Lo].Stamp != s.Stamp && m.without != "stamps" {
		return false
	}
	for key, value := range read {
		divided := slices.ContainsFunc(m.cuts, func(cut uint32) bool { return s.Lo < cut && cut <= key })
		if divided || !slices.Equal(m.values[key], value) && m.without != "conditions" {
			return false
		}
	}
	for key, value := range written {
		m.values[key] = value
	}
	m.stamp++
	s.Stamp = m.stamp
	m.spans[p][s.Lo] = *s
	return true
}

// worker ends at its first refusal.
func (m *spanModel) worker(p int) iter.Seq[error] {
	return func(yield func(error) bool) {
		var stored []Span
		for g := 0; g < modelGroups; g++ {
			if m.spans[p][g].Stamp != 0 {
				stored = append(stored, m.spans[p][g])
			}
			if !yield(nil) {
				return
			}
		}
		tiles, lost := Tile("", stored, m.cuts, modelGroups)
		if lost && m.without == "" {
			yield(fmt.Errorf("partition %d has a gap: %+v", p, stored))
			return
		}
		if m.without != "order" {
			slices.Reverse(tiles)
		}
		for i := range tiles {
			if !yield(nil) || !m.write(p, &tiles[i], nil, nil) {
				return
			}
		}
		for slices.ContainsFunc(tiles, func(s Span) bool { return int(s.Next) < len(m.topic[p]) }) {
			s := &tiles[m.IntN(len(tiles))]
			if read, written := m.take(p, s); !yield(nil) || !m.write(p, s, read, written) {
				return
			}
		}
	}
}

func (m *spanModel) take(p int, s *Span) (read, written map[uint32][]modelRecord) {
	read, written = map[uint32][]modelRecord{}, map[uint32][]modelRecord{}
	for end := min(int(s.Next)+3, len(m.topic[p])); int(s.Next) < end; s.Next++ {
		if key := m.topic[p][s.Next]; s.Lo <= key && key < s.Hi {
			if written[key] == nil {
				read[key], written[key] = m.values[key], slices.Clone(m.values[key])
			}
			written[key] = append(written[key], modelRecord{p, int(s.Next)})
		}
	}
	return read, written
}

func runSpanModel(seed uint64, without string) error {
	m := &spanModel{Rand: rand.New(rand.NewPCG(seed, 0)), without: without, topic: make([][]uint32, 3)}
	for i := range modelRecords { // keys move, because the second half has a third partition
		key := m.IntN(modelGroups)
		p := key % (2 + 2*i/modelRecords)
		m.topic[p] = append(m.topic[p], uint32(key))
	}
	var workers []func() (error, bool)
	var checkpoint modelStore
	for range 120 {
		switch n := m.IntN(60); {
		case n < 10 || len(workers) == 0:
			next, stop := iter.Pull(m.worker(m.IntN(len(m.topic))))
			defer stop()
			workers = append(workers, next)
		case n < 14: // splits and merges
			m.cuts = []uint32{m.Uint32N(modelGroups), m.Uint32N(modelGroups)}[m.IntN(3):]
		case n == 14:
			checkpoint = m.modelStore
		case n == 15: // a rollback ends all sessions
			m.modelStore, workers = checkpoint, nil
		default:
			next := workers[len(workers)-1-m.IntN(min(5, len(workers)))]
			for range m.IntN(8) {
				if err, _ := next(); err != nil {
					return err
				}
			}
		}
	}
	return m.finish()
}

// finish runs one worker per partition alone. Then each key must have its records once, in each partition's order.
func (m *spanModel) finish() error {
	for p, keys := range m.topic {
		for err := range m.worker(p) {
			if err != nil {
				return err
			}
		}
		var want [modelGroups][]modelRecord
		for offset, key := range keys {
			want[key] = append(want[key], modelRecord{p, offset})
		}
		for key, value := range m.values {
			got := slices.DeleteFunc(slices.Clone(value), func(r modelRecord) bool { return r.partition != p })
			if !slices.Equal(got, want[key]) {
				return fmt.Errorf("key %d has %v, want %v", key, got, want[key])
			}
		}
	}
	return nil
}

func TestSpansApplyEachRecordOnceAndNeedEachRule(t *testing.T) {
	for _, without := range []string{"", "stamps", "conditions", "order"} {
		var err error
		var seed uint64
		for ; seed < 3000 && err == nil; seed++ {
			err = runSpanModel(seed, without)
		}
		if (err == nil) != (without == "") {
			t.Errorf("without %q, seed %d: %v", without, seed-1, err)
		}
	}
}
