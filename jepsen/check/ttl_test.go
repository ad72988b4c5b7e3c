package check

import (
	"strings"
	"testing"

	"github.com/keelstate/keelstate/jepsen/history"
)

func TestTTL(t *testing.T) {
	type ops = []*history.Op
	// Times are in seconds. Each operation takes one, and the TTL is 10.
	at := func(s int64, op history.Op) *history.Op {
		op.ID, op.Process, op.Invoke, op.Return = s, s, s*1e9, (s+1)*1e9
		if op.Open() {
			op.Return = history.Never
		}
		return &op
	}
	add := func(s, bit int64, outcome history.Outcome) *history.Op {
		return at(s, history.Op{F: "add", Arg: []int64{bit, 10_000}, Outcome: outcome})
	}
	read := func(s, sum int64) *history.Op {
		return at(s, history.Op{F: "read", Result: []int64{sum}, Outcome: history.OK})
	}
	for name, c := range map[string]struct {
		then ops
		want Verdict
		says string
	}{
		"within the tolerance":           {ops{read(2, 1), read(8, 0)}, Pass, "1 adds expired"},
		"late":                           {ops{read(50, 1), read(60, 0)}, Pass, ""},
		"overlapping reads differ":       {ops{read(10, 0), read(11, 1)}, Pass, ""},
		"an unknown add extends nothing": {ops{add(5, 2, history.Unknown), read(10, 0), read(30, 2)}, Pass, ""},
		"a new sum after expiry":         {ops{add(11, 2, history.OK), read(13, 2)}, Pass, ""},
		"early":                          {ops{read(7, 0)}, Fail, "early"},
		"a later add extends the life":   {ops{add(5, 2, history.OK), read(11, 2)}, Fail, "early"},
		"a seen unknown add vanishes":    {ops{add(20, 2, history.Unknown), read(22, 2), read(24, 0)}, Fail, "early"},
		"revived":                        {ops{read(10, 0), add(12, 2, history.OK), read(14, 3)}, Fail, "came back"},
		"a failed add is seen":           {ops{add(2, 2, history.Fail), read(4, 3)}, Fail, "failed or"},
		"an add of the future":           {ops{read(2, 3), add(4, 2, history.OK)}, Fail, "not begun"},
		"nothing expires":                {ops{read(50, 1)}, Unknown, "seen to expire"},
		"a bit is used twice":            {ops{add(2, 1, history.OK)}, Unknown, "without meaning"},
	} {
		got := TTL{}.Check(append(c.then, add(0, 1, history.OK)), Options{})
		if got.Verdict != c.want || !strings.Contains(got.Text, c.says) {
			t.Errorf("%s: %s: %s", name, got.Verdict, got.Text)
		}
	}
}
