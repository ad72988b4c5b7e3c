package feed

import (
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/varint"
)

const (
	cursorPrefix = "kf1_"
	maxGroups    = 32768
	// maxCursorBytes holds a run for each key group.
	maxCursorBytes = 1 << 20
)

// Phase says what a reader lacks of some key groups.
type Phase uint8

const (
	// Following lacks the changes after Run.Sequence.
	Following Phase = iota
	// Unread lacks the content.
	Unread
	// Partial may have some of the content, which it must discard.
	Partial
	// Oldest lacks all changes that are retained.
	Oldest
)

// Run is the place of a reader in the key groups [Lo, Hi).
type Run struct {
	Lo, Hi   uint32
	Phase    Phase
	Sequence uint64
}

// Runs are ascending and have no holes.
type Runs []Run

// Add appends the run that follows the last one, or extends that.
func (rs Runs) Add(r Run) Runs {
	switch n := len(rs); {
	case r.Lo >= r.Hi:
	case n > 0 && rs[n-1].Phase == r.Phase && rs[n-1].Sequence == r.Sequence:
		rs[n-1].Hi = r.Hi
	default:
		rs = append(rs, r)
	}
	return rs
}

// Within returns the parts of the runs that lie in [lo, hi).
func (rs Runs) Within(lo, hi uint32) (out Runs) {
	for _, r := range rs {
		r.Lo, r.Hi = max(r.Lo, lo), min(r.Hi, hi)
		out = out.Add(r)
	}
	return out
}

// With returns the runs with some key groups replaced.
func (rs Runs) With(part Runs) Runs {
	out := rs.Within(0, part[0].Lo)
	for _, r := range slices.Concat(part, rs.Within(part[len(part)-1].Hi, maxGroups)) {
		out = out.Add(r)
	}
	return out
}

// Cover reports whether the runs are well formed and hold all of [lo, hi).
func (rs Runs) Cover(lo, hi uint32) bool {
	for i, r := range rs {
		if r.Lo >= r.Hi || i > 0 && r.Lo != rs[i-1].Hi {
			return false
		}
	}
	return len(rs) > 0 && rs[0].Lo <= lo && hi <= rs[len(rs)-1].Hi
}

// Cursor is where a reader continues.
type Cursor struct {
	Cluster     string
	Incarnation uint64
	Feed        uint32
	Runs        Runs
}

// String returns the cursor as one word that a shell, a URL and a spreadsheet leave alone.
func (c *Cursor) String() string {
	b := varint.Append(varint.AppendBytes(nil, c.Cluster), c.Incarnation, uint64(c.Feed), uint64(c.Runs[0].Lo))
	for _, r := range c.Runs {
		b = varint.Append(b, uint64(r.Hi-r.Lo), uint64(r.Phase), r.Sequence)
	}
	return cursorPrefix + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// ParseCursor reads what String has written, with any white space around it.
func ParseCursor(text string) (Cursor, error) {
	malformed := base.Invalid("cursor", "it is damaged or not a cursor of a change feed; pass a whole cursor as the feed gave it")
	text = strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
	body, ok := strings.CutPrefix(text, cursorPrefix)
	if !ok && len(text) > 3 && text[:2] == cursorPrefix[:2] && text[2] > '1' && text[2] <= '9' && text[3] == '_' {
		return Cursor{}, &base.Error{Cause: base.ErrUnsupported, Field: "cursor", Ordinal: -1, Hint: "a newer client has made it; upgrade this one"}
	}
	if !ok || len(body) > maxCursorBytes {
		return Cursor{}, malformed
	}
	b, err := base64.RawURLEncoding.DecodeString(body)
	if err != nil || len(b) < crc32.Size {
		return Cursor{}, malformed
	}
	in := varint.Reader{Rest: b[:len(b)-crc32.Size]}
	c := Cursor{Cluster: string(in.Bytes()), Incarnation: in.Number(), Feed: uint32(min(in.Number(), math.MaxUint32))}
	for lo := in.Number(); len(in.Rest) > 0; {
		n, phase, sequence := in.Number(), in.Number(), in.Number()
		if lo > maxGroups || n > maxGroups-lo || phase > uint64(Oldest) || phase != uint64(Following) && sequence != 0 {
			return Cursor{}, malformed
		}
		c.Runs = c.Runs.Add(Run{Lo: uint32(lo), Hi: uint32(lo + n), Phase: Phase(phase), Sequence: sequence})
		lo += n
	}
	// Encoding it again checks the checksum, and that there is no other text for it.
	if len(c.Runs) == 0 || c.String() != text {
		return Cursor{}, malformed
	}
	return c, nil
}

// Expired is the error for a cursor that cannot be continued; why ends without a stop.
func Expired(why string) error {
	return &base.Error{Cause: base.ErrCursorExpired, Field: "cursor", Ordinal: -1, Hint: why + "; start again with the current content"}
}

// The reasons for Expired that both clients and shards find.
const (
	SwitchedOff = "the feed was switched off since, or the cursor is of another state"
	RolledBack  = "the cluster was rolled back or recovered since"
)

// OtherCluster is the error for a cursor that another cluster has made.
func OtherCluster() error {
	return base.Invalid("cursor", "it is of another cluster; check the endpoints, or after a restore start again with the current content")
}
