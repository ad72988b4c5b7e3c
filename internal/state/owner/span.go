package owner

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/varint"
)

const (
	spanVersion = 1
	// maxPartitionBytes holds the longest name of a Kafka topic, and a number.
	maxPartitionBytes = 512

	spanIdle, spanStarved, spanHasEpoch, spanHasTimers = 1, 2, 4, 8
	maxTimerSets, timerSetBytes                        = 1024, 4
)

// Span says how far the key groups [Lo, Hi) have come in one partition of a source. It is stored in key group Lo,
// and replaced together with the effects of the records (docs/partition-ownership.md).
type Span struct {
	Partition string
	Lo, Hi    uint32
	// Stamp is new with each write, and the next write must name it. It is 0 in a span that is not stored.
	Stamp uint64
	// Next is the first offset that the key groups lack.
	Next uint64
	// Epoch is the leader epoch of the last record before Next plus 1, or 0 if that is unknown.
	Epoch uint64
	// Watermark is the partition's, and Reached the job's as the writer knew it. Both are in milliseconds since
	// 1970 plus 1, or 0.
	Watermark, Reached uint64
	Idle               bool
	// Starved asks the other workers to pause, because their writes keep making this one's fail.
	Starved bool
	// Source tells apart topics of the same name. If it is empty, the offset holds for any.
	Source string
	// Label names the worker, and is empty once that has let go.
	Label string
	// Timers are the sets that the job fires.
	Timers TimerSets
	// CommittedMs is set by the shard.
	CommittedMs uint64
}

// TimerSets are ids of states, as they are encoded. So spans can be compared.
type TimerSets string

// With adds a set.
func (ts TimerSets) With(id uint32) TimerSets {
	return ts + TimerSets(binary.BigEndian.AppendUint32(nil, id))
}

// Has reports whether a set is among them.
func (ts TimerSets) Has(id uint32) bool {
	for ; len(ts) >= timerSetBytes; ts = ts[timerSetBytes:] {
		if binary.BigEndian.Uint32([]byte(ts[:timerSetBytes])) == id {
			return true
		}
	}
	return false
}

// Append appends the encoded span.
func (s *Span) Append(dst []byte) []byte {
	var flags uint64
	if s.Idle {
		flags |= spanIdle
	}
	if s.Starved {
		flags |= spanStarved
	}
	if s.Epoch != 0 {
		flags |= spanHasEpoch
	}
	if s.Timers != "" {
		flags |= spanHasTimers
	}
	dst = varint.Append(dst, spanVersion, uint64(s.Lo), uint64(s.Hi), s.Stamp, s.Next, s.Watermark, s.Reached,
		s.CommittedMs, flags)
	if s.Epoch != 0 {
		dst = varint.Append(dst, s.Epoch)
	}
	if s.Timers != "" {
		dst = varint.AppendBytes(dst, string(s.Timers))
	}
	return varint.AppendBytes(varint.AppendBytes(varint.AppendBytes(dst, s.Partition), s.Source), s.Label)
}

// ParseSpan reads what Append has written.
func ParseSpan(b []byte) (Span, error) {
	in := varint.Reader{Rest: b}
	if v := in.Number(); v != spanVersion && !in.Failed {
		return Span{}, fmt.Errorf("reading a span of version %d: %w", v, base.ErrFormatVersion)
	}
	lo, hi := in.Number(), in.Number()
	s := Span{Lo: uint32(lo), Hi: uint32(hi), Stamp: in.Number(), Next: in.Number(), Watermark: in.Number(),
		Reached: in.Number(), CommittedMs: in.Number()}
	flags := in.Number()
	s.Idle, s.Starved = flags&spanIdle != 0, flags&spanStarved != 0
	if flags&spanHasEpoch != 0 {
		if s.Epoch = in.Number(); s.Epoch != 0 {
			flags -= spanHasEpoch
		}
	}
	if flags&spanHasTimers != 0 {
		if s.Timers = TimerSets(in.Bytes()); s.Timers != "" && len(s.Timers)%timerSetBytes == 0 {
			flags -= spanHasTimers
		}
	}
	s.Partition, s.Source, s.Label = string(in.Bytes()), string(in.Bytes()), string(in.Bytes())
	if !in.Done() || max(lo, hi) > MaxGroups || flags > spanIdle|spanStarved {
		return Span{}, fmt.Errorf("reading a span: %w", base.ErrCorrupt)
	}
	return s, nil
}

// Validate refuses a span that a cluster of m key groups cannot store.
func (s *Span) Validate(m int) error {
	switch {
	case s.Lo >= s.Hi || int(s.Hi) > m:
		return base.Invalid("key_groups", fmt.Sprintf("give a span the key groups [lo, hi) with lo < hi <= %d", m))
	case len(s.Partition) > maxPartitionBytes || !utf8.ValidString(s.Partition):
		return base.Invalid("partition", fmt.Sprintf("name it with up to %d bytes of UTF-8", maxPartitionBytes))
	case len(s.Timers) > maxTimerSets*timerSetBytes:
		return base.Invalid("timers", fmt.Sprintf("give a job at most %d sets", maxTimerSets))
	case s.Next >= 1<<63:
		return base.Invalid("offset", "use one below 2^63")
	case max(s.Watermark, s.Reached) > maxWatermark:
		return base.Invalid("watermark", "use a time from 1970 to the year 9999")
	}
	return cmp.Or(CheckLabel("source", s.Source), CheckLabel("label", s.Label))
}

// Tile returns spans that cover m key groups without overlaps, and say what the stored spans of a partition say.
// They end wherever a stored one begins or ends, and at the cuts. Each has the stamp of the span that it replaces.
// A worker acquires the partition by writing them from the last to the first, one after the other (OW6).
//
// That order leaves no gap above a stored span. lost reports one: a recovery has taken positions away.
func Tile(partition string, stored []Span, cuts []uint32, m int) (tiles []Span, lost bool) {
	bounds := append([]uint32{0, uint32(m)}, cuts...)
	for _, s := range stored {
		bounds = append(bounds, s.Lo, s.Hi)
	}
	slices.Sort(bounds)
	bounds = slices.Compact(bounds)
	begun := false
	for i, lo := range bounds[:len(bounds)-1] {
		var tile Span
		covered, stamp := false, uint64(0)
		for _, s := range stored {
			if s.Lo == lo {
				stamp = s.Stamp
			}
			if s.Lo <= lo && lo < s.Hi && (!covered || s.Next >= tile.Next) {
				tile, covered = s, true
			}
		}
		tile.Partition, tile.Lo, tile.Hi, tile.Stamp = partition, lo, bounds[i+1], stamp
		tiles, lost, begun = append(tiles, tile), lost || begun && !covered, begun || covered
	}
	return tiles, lost
}

// Spans has the stored spans of a job, by partition.
type Spans map[string][]Span

// Add takes in a stored span.
func (ss Spans) Add(s Span) { ss[s.Partition] = append(ss[s.Partition], s) }

// Any reports whether f holds for one of them.
func (ss Spans) Any(f func(Span) bool) bool {
	for _, spans := range ss {
		if slices.ContainsFunc(spans, f) {
			return true
		}
	}
	return false
}

// Tiles returns what Tile makes of each partition, by name.
func (ss Spans) Tiles(m int) (all []Span) {
	for _, name := range slices.Sorted(maps.Keys(ss)) {
		tiles, _ := Tile(name, ss[name], nil, m)
		all = append(all, tiles...)
	}
	return all
}

// Lowest returns what the key groups [lo, hi) of m have all reached in a partition.
func (ss Spans) Lowest(partition string, lo, hi uint32, m int) (low Partition) {
	tiles, _ := Tile(partition, ss[partition], nil, m)
	for _, t := range tiles {
		switch {
		case t.Hi <= lo || t.Lo >= hi:
		case t.Lo <= lo:
			low = Partition{Next: t.Next, Watermark: t.Watermark, Idle: t.Idle}
		default:
			low.Next, low.Watermark = min(low.Next, t.Next), min(low.Watermark, t.Watermark)
			low.Idle = low.Idle && t.Idle
		}
	}
	return low
}

// Reached returns the job's watermark that all of m key groups have stored.
func (ss Spans) Reached(m int) uint64 {
	highest := map[Scope]Span{}
	for _, spans := range ss {
		for _, s := range spans {
			at := Scope{s.Lo, s.Hi}
			highest[at] = Span{Lo: s.Lo, Hi: s.Hi, Next: max(s.Reached, highest[at].Next)}
		}
	}
	return Spans{"": slices.Collect(maps.Values(highest))}.Lowest("", 0, uint32(m), m).Next
}
