package growth

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/jepsen/check"
)

// episodes has one resource that takes the values. A negative one is an episode without a measurement.
func episodes(name string, values ...float64) (all []Use) {
	for _, v := range values {
		use := Use{}
		for _, r := range Resources {
			use[r.Name] = 7
		}
		if use[name] = v; v < 0 {
			use = nil
		}
		all = append(all, use)
	}
	return all
}

func TestTheLastThirdIsComparedWithTheMiddleOne(t *testing.T) {
	for _, c := range []struct {
		values []float64
		want   check.Verdict
	}{
		{[]float64{1, 1, 100, 10, 10, 120}, check.Pass},
		{[]float64{500, 500, 500, 100, 10, 121, 10}, check.Fail},
		{[]float64{0, 0, 0}, check.Pass},
		{[]float64{0, 0, 1}, check.Fail},
		{[]float64{1, 1, -1, 1, 1, 1}, check.Unknown},
		{[]float64{1, 1}, check.Unknown},
		{nil, check.Unknown},
	} {
		for _, r := range Resources {
			want := c.want
			if r.Cycles && want == check.Fail {
				want = check.Pass
			}
			got := Judge(episodes(r.Name, c.values...))
			if got.Verdict != want || want == check.Fail && !strings.Contains(got.Text, r.Title) {
				t.Errorf("%s of %v: %s: %s", r.Name, c.values, got.Verdict, got.Text)
			}
		}
	}
}

func TestOnlyWhatIsBoundedByDesignIsCountedApart(t *testing.T) {
	const replica = "groups/1/1/"
	t.Chdir(t.TempDir())
	for name, size := range map[string]int64{
		"BALLAST":                            1 << 20,
		replica + "store-1/5.sst":            1,
		replica + "snapshots/9-7-1000/1.sst": 20,
		"removed/2.sst":                      300,
		"raftlog/1.rlog":                     logGarbage + 2*50 + 4000,
		replica + "snapshots/10-8-2000/3":    50000,
	} {
		err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, nil, 0o600),
			os.Truncate(name, size))
		if err != nil {
			t.Fatal(err)
		}
	}
	got := Use{"goroutines": 1}
	metrics := Use{"go_goroutines": 2, "keelstate_raft_log_bytes:1": 20, "keelstate_raft_log_bytes:2": 30}
	err := errors.Join(os.Link(replica+"store-1/5.sst", replica+"snapshots/10-8-2000/5.sst"), Add(got, metrics, "."))
	maps.DeleteFunc(got, func(_ string, v float64) bool { return v == 0 })
	want := Use{"goroutines": 3, diskBytes: 4321, diskFiles: 11, logBytes: logGarbage + 4100, snapshotBytes: 50000}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}
	if Add(got, nil, "absent") == nil {
		t.Error("a missing directory counts as empty")
	}
}

func TestABlockCacheIsLeftOutOnlyWithinItsLimit(t *testing.T) {
	got := Use{}
	for _, node := range []struct{ resident, cache, want float64 }{{300, 90, 210}, {150, 10, 210}, {400, 190, 300}} {
		err := Add(got, Use{"process_resident_memory_bytes": node.resident, "keelstate_memory_bytes:go-heap": 50,
			"keelstate_memory_bytes:block-cache": node.cache, "keelstate_memory_limit_bytes:block-cache": 100},
			t.TempDir())
		if err != nil || got[nodeMemory] != node.want {
			t.Errorf("after %+v: %v, %v", node, got[nodeMemory], err)
		}
	}
}
