package branch

import (
	"bytes"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// maxExaminedBytes bounds what one page of a range looks at, since most rows may be deleted or
// belong to other holders.
const maxExaminedBytes = 16 << 20

// Contents is what a branch or a mark holds.
type Contents struct {
	// Once keeps the rows of ranges out of the engine's cache.
	Once bool

	from   engine.Reader
	family engine.FamilyID
	space  rowSpace
	path   path
}

// CheckTarget checks that a read names either a branch or a mark.
func CheckTarget(branch, mark string) error {
	switch {
	case (branch == "") == (mark == ""):
		return base.Invalid("branch", "name either a branch or a mark")
	case mark != "":
		return checkID("branch.mark", mark)
	}
	return checkID("branch.branch", branch)
}

// Contents finds a branch that is open in the incarnation, or a mark. r must show one instant.
func (p Partition) Contents(r engine.Reader, branch, mark string, incarnation uint64) (*Contents, error) {
	h, err := p.find(r, mark != "", branch+mark, incarnation)
	if err != nil {
		return nil, err
	}
	return p.ContentsOf(r, h), nil
}

// ContentsOf is Contents for a holder that was read from r.
func (p Partition) ContentsOf(r engine.Reader, h *Holder) *Contents {
	return &Contents{from: r, family: p.Family, space: p.rows(h.tree), path: h.path}
}

// Get returns the value of a key. The row has no Key.
func (c *Contents) Get(key []byte) (Row, error) {
	prefix := c.space.appendKey(nil, key)
	lo := appendVersion(bytes.Clone(prefix), c.path.newest())
	hi := appendVersion(prefix, version{})
	// Unless the tree has forked, the first row is the right one.
	row, passed, err := c.first(lo, hi, 1)
	if err == nil && passed {
		row, _, err = c.first(lo, hi, 0)
	}
	return row, err
}

// first returns the first row on the path. passed says that there were only other rows.
func (c *Contents) first(lo, hi []byte, limit int) (row Row, passed bool, err error) {
	it := c.from.Scan(c.family, lo, hi, engine.ScanOptions{Limit: limit})
	defer it.Close()
	for ; it.Next(); passed = true {
		_, v, err := c.space.cut(it.Key())
		if err != nil {
			return row, false, err
		}
		if c.path.sees(v) {
			row, err = rowOf(it.Value())
			return row, false, err
		}
	}
	return Row{Absent: true}, passed, it.Err()
}

func rowOf(value []byte) (Row, error) {
	h, payload, err := engine.ParseHeader(value)
	if err != nil || h.Flags&engine.FlagNull != 0 {
		return Row{Absent: true}, err
	}
	return Row{Value: append(make([]byte, 0, len(payload)), payload...)}, nil
}

// Range offers take the rows from a key on, in order. A nil end means no end. If take refuses a
// row, or too much was examined, next is the key to continue at. take must accept the first row.
func (c *Contents) Range(from, end []byte, take func(Row) bool) (next []byte, err error) {
	hi := c.space.end()
	if end != nil {
		hi = c.space.appendKey(nil, end)
	}
	it := c.from.Scan(c.family, c.space.appendKey(nil, from), hi, engine.ScanOptions{Once: c.Once})
	defer it.Close()
	var key []byte
	decided := false
	for examined := 0; it.Next(); examined += len(it.Key()) + len(it.Value()) {
		prefix, v, err := c.space.cut(it.Key())
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(prefix, key) {
			if examined > maxExaminedBytes {
				return c.space.keyOf(prefix), nil
			}
			key, decided = append(key[:0], prefix...), false
		}
		if decided || !c.path.sees(v) {
			continue
		}
		decided = true
		row, err := rowOf(it.Value())
		if err != nil {
			return nil, err
		}
		if row.Absent {
			continue
		}
		if row.Key = c.space.keyOf(prefix); !take(row) {
			return row.Key, nil
		}
	}
	return nil, it.Err()
}
