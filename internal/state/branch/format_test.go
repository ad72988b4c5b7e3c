package branch

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/engine"
)

var rewrite = flag.Bool("rewrite", false, "rewrite golden files")

var goldenCalls = []struct {
	call Call
	rows []Row
}{
	{call: Call{Action: Open, Branch: "one", Label: "job 1"}},
	{call: Call{Action: Write, Branch: "one"}, rows: []Row{put("a\x00", "1"), put("b", ""), put("c", "3")}},
	{call: Call{Action: Mark, Branch: "one", Mark: "m1", Label: "checkpoint 1", Number: 3}},
	{call: Call{Action: Write, Branch: "one"}, rows: []Row{put("a\x00", "lost")}},
	{call: Call{Action: Open, Branch: "two", Mark: "m1"}},
	{call: Call{Action: Write, Branch: "two"}, rows: []Row{del("b")}},
	{call: Call{Action: Expire, Branch: "one", Number: 300}},
	{call: Call{Action: Release, Mark: "m0"}},
	{call: Call{Action: Close, Branch: "zero"}},
	{call: Call{Action: Sweep, Number: 300, Budget: 1}},
}

// golden returns the text of the golden file, and the store that it describes.
func golden(t testing.TB, more ...func(*bench) Call) (string, *bench) {
	var out strings.Builder
	b := newBench(t)
	b.stamp.Sequence, b.stamp.Incarnation = 299, 2
	for _, c := range goldenCalls {
		fmt.Fprintf(&out, "call %x\n", c.call.Append(nil))
		b.do(c.call, c.rows...)
	}
	for _, next := range more {
		c := next(b)
		fmt.Fprintf(&out, "call %x\n", c.Append(nil))
		b.do(c)
	}
	it := b.tx.Scan(b.Family, nil, nil, engine.ScanOptions{})
	defer it.Close()
	for it.Next() {
		fmt.Fprintf(&out, "entry %x %x\n", it.Key(), it.Value())
	}
	return out.String(), b
}

// goldenPlans prepare the tree, end its sweep, and begin another.
var goldenPlans = []func(*bench) Call{
	func(*bench) Call { return Call{Action: Collect, Number: 300} },
	func(b *bench) Call { return b.plan(300, wholeTree) },
	func(*bench) Call { return Call{Action: Release, Mark: "m1"} },
	func(b *bench) Call { return b.plan(300, PlanLimits{Budget: 1 << 20, Bytes: 1}) },
}

func TestGoldenCallsAndEntries(t *testing.T) {
	for file, more := range map[string][]func(*bench) Call{
		"testdata/golden/v1/branched.txt": nil, "testdata/golden/v2/planned.txt": goldenPlans,
	} {
		got, b := golden(t, more...)
		if *rewrite {
			b.must(os.WriteFile(file, []byte(got), 0o600))
		}
		if want, err := os.ReadFile(file); err != nil || got != string(want) {
			t.Errorf("%s is encoded as\n%s%v", file, got, err)
		}
	}
}

var goldenCopy = Call{Action: Copy, Branch: "m1", Mark: "pin", Label: "point"}

func TestGoldenCopy(t *testing.T) {
	want, err := os.ReadFile("testdata/golden/v1/copy.txt")
	if got := fmt.Sprintf("call %x\n", goldenCopy.Append(nil)); err != nil || got != string(want) {
		t.Errorf("encoded as %s%v", got, err)
	}
}

func FuzzCall(f *testing.F) {
	f.Add(goldenCopy.Append(nil))
	for _, c := range goldenCalls {
		f.Add(c.call.Append(nil))
	}
	_, planned := golden(f)
	for _, next := range goldenPlans {
		c := next(planned)
		f.Add(c.Append(nil))
		planned.do(c)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := ParseCall(b)
		if err == nil && !bytes.Equal(c.Append(nil), b) {
			t.Fatalf("%x encodes again as %x", b, c.Append(nil))
		}
		if err == nil && c.Plan != "" && string(parsePlan(c.Plan).append(nil)) != c.Plan {
			t.Fatalf("the plan %x is read as %+v", c.Plan, parsePlan(c.Plan))
		}
	})
}

func FuzzRecord(f *testing.F) {
	for _, more := range [][]func(*bench) Call{nil, goldenPlans} {
		_, b := golden(f, more...)
		it := b.tx.Scan(b.Family, nil, []byte{b.Group[0], tagRows}, engine.ScanOptions{})
		for it.Next() {
			f.Add(bytes.Clone(b.suffix(it.Key())), bytes.Clone(it.Value()))
		}
		it.Close()
	}
	f.Fuzz(func(t *testing.T, suffix, value []byte) {
		if h, err := parseHolder(suffix, value); err == nil {
			if !bytes.Equal(h.append(nil), value[engine.HeaderLen:]) || !h.path.sees(h.path.newest()) {
				t.Fatalf("%x is read as %+v", value, h)
			}
		}
		if tree, err := parseTree(suffix, value); err == nil && !bytes.Equal(tree.append(nil), value[engine.HeaderLen:]) {
			t.Fatalf("%x is read as %+v", value, tree)
		}
	})
}
