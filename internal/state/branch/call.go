package branch

import (
	"encoding/binary"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/keelstate/keelstate/internal/base"
)

// Action is what a Call does. The numbers are part of the format.
type Action uint8

// The actions. Only a leader proposes Expire, Sweep and Collect.
const (
	Open    Action = 1 // create Branch from Mark, or empty
	Write   Action = 2 // put and delete rows on Branch
	Mark    Action = 3 // create Mark from Branch, which must have had Number writes
	Release Action = 4 // remove Mark, if it exists
	Close   Action = 5 // remove Branch, if it exists
	Expire  Action = 6 // remove Branch, if it has Number, whoever owns it
	Sweep   Action = 7 // collect about Budget bytes of the tree that has Number
	Copy    Action = 8 // create Mark from the mark that Branch names; from cluster version 5
	Collect Action = 9 // carry out Plan in the tree that has Number; from cluster version 5
)

// Limits. All replicas must refuse the same calls, so they are part of the format.
const (
	MaxIDBytes    = 128
	MaxLabelBytes = 1024
	// MaxHolders bounds the branches and marks of one partition.
	MaxHolders = 1024
)

const callVersion = 0x10

// Call is one change of a partition.
type Call struct {
	Action              Action
	Branch, Mark, Label string
	Number, Budget      uint64
	// Plan is what PlanSweep has encoded.
	Plan string
}

// Append appends the encoded call.
func (c *Call) Append(dst []byte) []byte {
	dst = append(dst, callVersion|byte(c.Action))
	dst = appendText(appendText(appendText(dst, c.Branch), c.Mark), c.Label)
	if dst = appendNumbers(dst, c.Number, c.Budget); c.Action == Collect {
		dst = appendText(dst, c.Plan)
	}
	return dst
}

// ActionOf returns the action of an encoded call, or 0.
func ActionOf(call []byte) Action {
	if len(call) == 0 || call[0]&0xf0 != callVersion {
		return 0
	}
	return Action(call[0] & 0x0f)
}

// ParseCall reads and checks an encoded call. Its errors are base.ErrInvalid.
func ParseCall(b []byte) (Call, error) {
	c := Call{Action: ActionOf(b)}
	if c.Action < Open || c.Action > Collect {
		return c, base.Invalid("branch", "unknown call")
	}
	r := reader{b: b[1:]}
	c.Branch, c.Mark, c.Label, c.Number, c.Budget = r.text(), r.text(), r.text(), r.number(), r.number()
	if c.Action == Collect {
		if c.Plan = r.text(); c.Plan != "" && parsePlan(c.Plan) == nil {
			r.fail()
		}
	}
	if !r.whole() {
		return c, base.Invalid("branch", "the call is malformed")
	}
	return c, c.check()
}

func (c *Call) check() error {
	const unused = "the operation has no such field"
	a := c.Action
	if a == Copy {
		if err := checkID("branch.origin", c.Branch); err != nil {
			return err
		}
	} else if a != Release && a != Sweep && a != Collect {
		if err := checkID("branch.branch", c.Branch); err != nil {
			return err
		}
	} else if c.Branch != "" {
		return base.Invalid("branch.branch", unused)
	}
	if a == Mark || a == Copy || a == Release || a == Open && c.Mark != "" {
		if err := checkID("branch.mark", c.Mark); err != nil {
			return err
		}
	} else if c.Mark != "" {
		return base.Invalid("branch.mark", unused)
	}
	switch {
	case c.Label != "" && a != Open && a != Mark && a != Copy:
		return base.Invalid("branch.label", unused)
	case len(c.Label) > MaxLabelBytes || !utf8.ValidString(c.Label):
		return base.Invalid("branch.label", fmt.Sprintf("use at most %d bytes of UTF-8", MaxLabelBytes))
	case c.Number != 0 && a != Mark && a != Expire && a != Sweep && a != Collect, c.Budget != 0 && a != Sweep:
		return base.Invalid("branch.writes", unused)
	}
	return nil
}

// checkID accepts printable ASCII only: what Unicode calls printable changes with the Go
// release, and replicas of different builds must agree.
func checkID(field, id string) error {
	if id == "" || len(id) > MaxIDBytes || strings.ContainsFunc(id, func(r rune) bool { return r <= ' ' || r >= unicode.MaxASCII }) {
		return base.Invalid(field, fmt.Sprintf("use an id of 1 to %d printable ASCII characters without spaces", MaxIDBytes))
	}
	return nil
}

func appendText(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

func appendNumbers(dst []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

// reader consumes bytes. After the first failure it returns zeros.
type reader struct {
	b      []byte
	failed bool
}

func (r *reader) fail() { r.b, r.failed = nil, true }

// number accepts only the shortest form, so that every value has one encoding.
func (r *reader) number() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 || n > 1 && r.b[n-1] == 0 {
		r.fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

// count reads a number of things that take at least a byte each.
func (r *reader) count() int {
	n := r.number()
	if n > uint64(len(r.b)) {
		r.fail()
		return 0
	}
	return int(n)
}

func (r *reader) text() string {
	n := r.count()
	s := string(r.b[:n])
	r.b = r.b[n:]
	return s
}

func (r *reader) whole() bool { return !r.failed && len(r.b) == 0 }
