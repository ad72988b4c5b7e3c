package flinkfmt

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"unicode/utf8"

	"github.com/keelstate/keelstate/internal/base"
)

// These are part of the format.
const (
	magic   = "KSRP"
	version = 1

	flagStart       = 1
	flagPredecessor = 2
)

// RecordKey is the row of a point's mark in the state of points that holds its Record.
var RecordKey = []byte{0}

// Record describes a resume point. It leaves out the fields that only the Flink backend needs.
type Record struct {
	JobName, Cluster        string
	Incarnation, Checkpoint uint64
	// Start marks the copy of the point that the job was started from.
	Start bool
	// Predecessor, if not nil, is the Tag of the job whose checkpoint or point this one started from.
	Predecessor *uint64
	// Origins identify the line of checkpoints. Two points that share one have a common ancestor.
	Origins []uint64
	// TimesMs are when this point and some earlier ones of its line were stored, newest first.
	TimesMs []uint64
	// Partitions is how many partitions have a pin.
	Partitions    uint32
	MetadataBytes uint32
	// The job's settings.
	Keep, RetainedCheckpoints                  uint32
	IntervalMs, CheckpointIntervalMs, ExpiryMs uint64
}

// Related reports whether two points have a common ancestor.
func (r *Record) Related(other *Record) bool {
	return slices.ContainsFunc(r.Origins, func(o uint64) bool { return slices.Contains(other.Origins, o) })
}

// SameLine reports whether a job rotates two of its points as one line.
func (r *Record) SameLine(other *Record) bool {
	return r.Cluster == other.Cluster && r.Incarnation == other.Incarnation && r.Related(other)
}

var errDamaged = fmt.Errorf("the record is damaged: %w", base.ErrCorrupt)

// ParseRecord fails with base.ErrCorrupt or base.ErrFormatVersion.
func ParseRecord(raw []byte) (*Record, error) {
	end := len(raw) - crc32.Size
	if end <= len(magic) || string(raw[:len(magic)]) != magic ||
		crc32.Checksum(raw[:end], crc32.MakeTable(crc32.Castagnoli)) != binary.BigEndian.Uint32(raw[end:]) {
		return nil, errDamaged
	}
	if have := raw[len(magic)]; have != version {
		return nil, fmt.Errorf("the record has version %d, and this build reads %d: %w", have, version,
			base.ErrFormatVersion)
	}
	in := reader{rest: raw[len(magic)+1 : end]}
	flags, predecessor := in.number(1), in.number(8)
	r := &Record{Start: flags&flagStart != 0, JobName: in.text(), Cluster: in.text(),
		Incarnation: in.number(8), Checkpoint: in.number(8), Origins: in.numbers(), TimesMs: in.numbers(),
		Keep: in.count(), RetainedCheckpoints: in.count(),
		IntervalMs: in.number(8), CheckpointIntervalMs: in.number(8), ExpiryMs: in.number(8),
		Partitions: in.count(), MetadataBytes: in.count()}
	if flags&flagPredecessor != 0 {
		r.Predecessor = &predecessor
	}
	if in.failed || len(r.TimesMs) == 0 {
		return nil, errDamaged
	}
	return r, nil
}

// reader consumes big-endian fields. After the first failure it returns zeros.
type reader struct {
	rest   []byte
	failed bool
}

func (r *reader) take(n uint64) []byte {
	if n > uint64(len(r.rest)) {
		r.rest, r.failed = nil, true
		return nil
	}
	taken := r.rest[:n]
	r.rest = r.rest[n:]
	return taken
}

func (r *reader) number(width uint64) (n uint64) {
	for _, b := range r.take(width) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (r *reader) count() uint32 { return uint32(r.number(4)) }

func (r *reader) numbers() (all []uint64) {
	for one := range slices.Chunk(r.take(8*r.number(4)), 8) {
		all = append(all, binary.BigEndian.Uint64(one))
	}
	return all
}

func (r *reader) text() string {
	text := r.take(r.number(4))
	r.failed = r.failed || !utf8.Valid(text)
	return string(text)
}
