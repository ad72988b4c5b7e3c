package check

import (
	"strings"
	"testing"

	"github.com/keelstate/keelstate/jepsen/history"
)

func TestBroadcast(t *testing.T) {
	type ops = []history.Op
	put := func(outcome history.Outcome, key, value int64, revision ...int64) history.Op {
		return history.Op{F: "put", Arg: []int64{0, key, value}, Result: revision, Outcome: outcome}
	}
	answer := func(f string, level history.Level, arg ...int64) func(...int64) history.Op {
		return func(result ...int64) history.Op {
			return history.Op{F: f, Level: level, Arg: arg, Result: result, Outcome: history.OK}
		}
	}
	writer, local := answer("scan", history.Stale, 0), answer("scan", history.Stale, 1)
	quorum, final := answer("scan", history.Linearizable, 1), answer("read", history.Linearizable, 1)
	watch := func(after int64, result ...int64) history.Op {
		return answer("watch", history.Stale, 1, after)(result...)
	}
	before := ops{put(history.OK, 1, 101, 10), put(history.OK, 2, 102, 20), put(history.OK, 1, 103, 30),
		put(history.Fail, 1, 104), put(history.Unknown, 2, 105)}

	for _, c := range []struct {
		name string
		then ops
		want Verdict
		says string
	}{
		{"another client lags", ops{local(5), local(15, 1, 101, 10), quorum(31, 1, 103, 30, 2, 102, 20)}, Pass, ""},
		{"a whole watch", ops{watch(0, 12, 1, 1, 101, 10), watch(12, 20, 0, 2, 102, 20), watch(20, 30, 0, 1, 103, 30), final(1, 103, 2, 102)}, Pass, ""},
		{"a full copy bridges a gap", ops{local(5), watch(5, 30, 1, 1, 103, 30, 2, 102, 20)}, Pass, ""},
		{"an unknown put comes last", ops{final(1, 103, 2, 105)}, Pass, ""},
		{"a client misses its own write", ops{writer(15, 1, 101, 10)}, Fail, "goes back"},
		{"a local read goes back", ops{local(15, 1, 101, 10), local(5)}, Fail, "goes back"},
		{"a read is behind the client's watch", ops{watch(5, 10, 0, 1, 101, 10), local(5)}, Fail, "goes back"},
		{"a linearizable read lags", ops{quorum(15, 1, 101, 10)}, Fail, "goes back"},
		{"a copy has a hole", ops{local(30, 1, 103, 30)}, Fail, "no prefix"},
		{"a copy is ahead of its revision", ops{local(5, 1, 101, 10)}, Fail, "no prefix"},
		{"a watch's copy is old", ops{watch(0, 30, 1, 1, 101, 10, 2, 102, 20)}, Fail, "no prefix"},
		{"a retry is applied again", ops{watch(30, 40, 0, 1, 103, 40)}, Fail, "twice"},
		{"two orders", ops{watch(20, 30, 0, 2, 105, 30)}, Fail, "share revision"},
		{"a failed put is seen", ops{final(1, 104, 2, 102)}, Fail, "failed and was applied"},
		{"a value of the future", ops{final(1, 106, 2, 102), put(history.OK, 1, 106, 40)}, Fail, "had not been put"},
		{"a revision from the past", ops{put(history.OK, 1, 106, 25)}, Fail, "not ordered"},
		{"a watch skips", ops{watch(10, 30, 0, 1, 103, 30)}, Fail, "skips revision 20"},
		{"a watch skips an unknown put", ops{put(history.OK, 1, 106, 50), watch(30, 50, 0, 1, 106, 50), local(50, 1, 106, 50, 2, 105, 40)}, Fail, "skips revision 40"},
		{"a watch repeats", ops{watch(10, 10, 0, 1, 101, 10)}, Fail, "repeats"},
		{"a watch merges writes", ops{watch(5, 20, 0, 1, 101, 10, 2, 102, 20)}, Fail, "one write"},
		{"the last write is lost", ops{final(1, 101, 2, 102)}, Fail, "lost"},
		{"an entry is lost", ops{final(1, 103)}, Fail, "lost"},
		{"nobody reads", nil, Unknown, "nothing is proved"},
		{"a scan without a revision", ops{local()}, Unknown, "without meaning"},
	} {
		var all []*history.Op
		for i, op := range append(before, c.then...) {
			n := int64(i + 1)
			op.ID, op.Process, op.Key, op.Invoke, op.Return = n, n, "m", 2*n, 2*n+1
			if op.Open() {
				op.Return = history.Never
			}
			all = append(all, &op)
		}
		if got := (Broadcast{}).Check(all, Options{}); got.Verdict != c.want || !strings.Contains(got.Text, c.says) {
			t.Errorf("%s: %s: %s", c.name, got.Verdict, got.Text)
		}
	}
}
