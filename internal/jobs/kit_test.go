package jobs

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/jobs/flinkfmt"
)

const day = 24 * time.Hour

// kit is the metadata of a cluster with one application, and a leader with a manual clock.
type kit struct {
	t      testing.TB
	store  *broadcast.Store
	mirror *meta.Mirror
	reaper reaper
	now    time.Time
}

func newKit(t testing.TB) *kit {
	k := &kit{t: t, store: broadcast.New(broadcast.Options{}), now: time.Unix(1e9, 0)}
	k.mirror = meta.NewMirror(k.store)
	spec := meta.FoundingSpec{Nodes: []meta.FoundingNode{{ID: "n1", RaftAddr: "n1:1"}}, Engine: "mem"}
	txn, _, err := meta.FoundTxn(k.view(),
		meta.Founding{Spec: spec, Self: "n1", Cluster: "c", FormatVersion: meta.Version5})
	k.apply(txn, err)
	for _, name := range []string{"jobs", "jobs.resume"} {
		want := meta.Declaration{Keyspace: "flink", Name: name, Kind: "branched", KeyType: "int32"}
		txn, _, _, err := meta.DeclareTxn(k.view(), want, nil)
		k.apply(txn, err)
	}
	return k
}

func (k *kit) must(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

func (k *kit) view() *meta.View {
	v, err := k.mirror.View()
	k.must(err)
	return v
}

func (k *kit) apply(txn broadcast.Txn, err error) {
	k.t.Helper()
	if k.must(err); meta.Empty(txn) {
		return
	}
	cmd, err := broadcast.EncodeTxn(txn)
	k.must(err)
	res, err := k.store.Apply(k.store.Snapshot().AppliedIndex()+1, cmd)
	k.must(err)
	k.must(res.Err())
}

// after lets time pass, makes one round, and checks which points it releases.
func (k *kit) after(d time.Duration, want string, all ...*Job) {
	k.t.Helper()
	k.now = k.now.Add(d)
	decided := k.reaper.round(k.view(), all, k.now)
	k.apply(meta.SetIdlePointsTxn(k.view(), decided.noted))
	pins := slices.Sorted(maps.Keys(decided.marks.Marks[k.view().State("flink", "jobs").ID]))
	records := slices.Sorted(maps.Keys(decided.records.Marks[k.view().State("flink", "jobs.resume").ID]))
	if strings.Join(pins, " ") != want || !slices.Equal(pins, records) {
		k.t.Fatalf("it releases the pins %q and the records %q, want %q", pins, records, want)
	}
}

// job makes one whose tag is n. Its points are given newest first.
func job(n int, running bool, points ...*Point) *Job {
	key := Key{"flink", "jobs", fmt.Sprintf("%032x", n)}
	j := &Job{Key: key, Name: "orders", Running: running, Points: points, part: newFlinkPart(key, "orders")}
	for _, p := range points {
		j.part.Records[p.ID], j.PointMs = nil, max(j.PointMs, p.StoredMs)
	}
	return j
}

// point makes a whole one of the first incarnation, with the origin 1.
func point(id string, storedMs uint64, changes ...func(*Point)) *Point {
	p := &Point{ID: id, StoredMs: storedMs, record: &flinkfmt.Record{Cluster: "c", Origins: []uint64{1},
		TimesMs: []uint64{storedMs}, Keep: 2, IntervalMs: 60_000, CheckpointIntervalMs: 10_000,
		ExpiryMs: uint64(7 * day.Milliseconds())}}
	for _, change := range changes {
		change(p)
	}
	return p
}

func afterJob(n uint64) func(*Point) { return func(p *Point) { p.record.Predecessor = &n } }
func startedEmpty(p *Point)          { p.record.Origins = []uint64{2} }
func copied(p *Point)                { p.record.Start = true }
func incomplete(p *Point)            { p.Problem = "a pin is missing" }
func beforeRestore(p *Point)         { p.record.Cluster = "former" }
