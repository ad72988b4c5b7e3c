package quota

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/feed"
)

func (k *kit) wantFull(full bool) {
	k.t.Helper()
	if err := k.write(put(1, 1, stateA)); errors.Is(err, base.ErrQuota) != full {
		k.t.Fatalf("want full %v: %v", full, err)
	}
}

func TestCapHoldsUntilACompactionShowsRoom(t *testing.T) {
	k := newKit(t, meta.Quota{Keyspace: "a", StoredBytes: 100})
	k.size, k.live = size{Buffered: 150}, 150
	k.ticks(2)
	k.wantFull(false)
	k.ticks(1)
	k.wantFull(true)

	mixed := put(1, 1, stateA, stateB) // QU4: it adds only to another keyspace
	mixed.Mutations[0].Op = state.OpClear
	k.must(k.write(mixed))
	if k.ticks(20); k.shrinks != 1 {
		t.Errorf("%d compactions of a state that has not changed", k.shrinks)
	}
	k.silent = true
	k.ticks(3)
	k.wantFull(true)
	k.set(meta.Quota{Keyspace: "a", StoredBytes: 150})
	k.wantFull(false)
	k.set(meta.Quota{Keyspace: "a", StoredBytes: 100})

	k.silent, k.size.Buffered, k.live = false, 5, 50
	k.ticks(2)
	k.wantFull(false)
	if k.ticks(100); k.shrinks != 2 {
		t.Errorf("%d compactions in all", k.shrinks)
	}
}

func TestCapNamesTheFeedThatFillsIt(t *testing.T) {
	k := newKit(t, meta.Quota{Keyspace: "a", StoredBytes: 100})
	want := meta.Declaration{Keyspace: "a", Name: "balance", Kind: "value", KeyType: "string"}
	for range 2 { // the state, then its feed
		txn, _, _,
			err := meta.DeclareWithFeedTxn(k.view(), want, feed.Settings{RetentionMs: 60_000, RetentionBytes: 1 << 20})
		k.apply(txn, err)
	}
	for feeds, named := range map[uint64]bool{0: false, 900: true} {
		k.size = size{Stored: 1000, Feeds: feeds}
		for range 2 {
			k.measure(t.Context(), k.view())
		}
		var refusal *base.Error
		if err := k.write(put(1, 1, stateA)); !errors.As(err, &refusal) ||
			strings.Contains(refusal.Hint, `900 of those bytes are the change feed of "balance"`) != named {
			t.Errorf("with %d bytes in the feed: %v", feeds, err)
		}
	}
}

func TestCapAdmitsABoundedAmountOfBookkeeping(t *testing.T) {
	for name, kind := range map[string]string{"jobs.resume": "branched", "consumer": "job"} {
		t.Run(name, func(t *testing.T) { checkBookkeeping(t, name, kind) })
	}
}

func checkBookkeeping(t *testing.T, name, kind string) {
	k := newKit(t, meta.Quota{Keyspace: "a", StoredBytes: 100})
	want := meta.Declaration{Keyspace: "a", Name: name, Kind: kind, KeyType: "string"}
	txn, d, _, err := meta.DeclareTxn(k.view(), want, nil)
	k.apply(txn, err)
	points := engine.FamilyID(d.ID)
	for _, books := range []uint64{maxBookkeepingBytes, maxBookkeepingBytes + 1} {
		k.size = size{Stored: 1 << 30, Bookkeeping: books}
		for range 2 {
			k.measure(t.Context(), k.view())
		}
		if err := k.write(put(1, 1, points)); errors.Is(err, base.ErrQuota) != (books > maxBookkeepingBytes) {
			t.Errorf("with %d bytes: %v", books, err)
		}
		if err := k.write(put(1, 1, points, stateA)); !errors.Is(err, base.ErrQuota) {
			t.Errorf("with a row of another state: %v", err)
		}
	}
	if full := k.Full(k.view()); len(full) != 1 || full[0] != "a" {
		t.Errorf("%q are at their cap", full)
	}
}

func TestExpiredValuesAreFreedWithoutAWrite(t *testing.T) {
	k := newKit(t, meta.Quota{Keyspace: "a", StoredBytes: 100})
	k.size, k.live = size{Stored: 150}, 150
	k.ticks(2)
	k.wantFull(true)
	k.live = 0
	k.ticks(unchangedPause)
	k.wantFull(false)
}

func TestOverwrittenValuesInTheBufferDoNotFillTheCap(t *testing.T) {
	k := newKit(t, meta.Quota{Keyspace: "a", StoredBytes: 100})
	k.live = 60
	for range 20 {
		k.size.Buffered += 1000
		k.ticks(1)
		k.wantFull(false)
	}
}

func TestMetricsShowLimitsUseAndRefusals(t *testing.T) {
	k := newKit(t, meta.Quota{Keyspace: "a", BytesPerSecond: 1, StoredBytes: 100})
	k.must(k.write(put(1, 7, stateA)))
	if err := k.write(put(1, 7, stateA)); !base.Throttled(err) {
		t.Fatal(err)
	}
	k.size, k.live = size{Stored: 150}, 150
	k.ticks(2)
	k.wantFull(true)
	registry := prometheus.NewPedanticRegistry()
	k.must(registry.Register(k.Manager))
	families, err := registry.Gather()
	k.must(err)
	want := map[string]float64{"limit a bytes_per_second": 1, "limit a stored_bytes": 100, "mutations_total a": 1,
		"written_bytes_total a": 7,
		"stored_bytes a":        150, "refused_total rate a": 1, "refused_total stored_bytes a": 1}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := strings.TrimPrefix(f.GetName(), "keelstate_quota_")
			for _, label := range m.GetLabel() {
				name += " " + label.GetValue()
			}
			if got := m.GetGauge().GetValue() + m.GetCounter().GetValue(); got != want[name] {
				t.Errorf("%s is %v, want %v", name, got, want[name])
			}
			delete(want, name)
		}
	}
	if len(want) > 0 {
		t.Errorf("missing: %v", want)
	}
}

func TestGoldenReport(t *testing.T) {
	k := newKit(t, meta.Quota{Keyspace: "a", MutationsPerSecond: 10})
	k.size = size{Stored: 150, Buffered: 20}
	k.must(k.write(put(1, 7, stateA)))
	k.ticks(1)
	got, err := k.Serve(t.Context(), "n2", []byte(`{"keyspace":"a"}`))
	k.must(err)
	want, err := os.ReadFile("testdata/golden/v4/report.json")
	k.must(err)
	if string(got) != strings.TrimSpace(string(want)) {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzServe(f *testing.F) {
	f.Add([]byte(`{"keyspace":"a"}`))
	f.Add([]byte(`{"keyspace":7}`))
	k := newKit(f)
	f.Fuzz(func(t *testing.T, raw []byte) {
		if _, err := k.Serve(t.Context(), "n2", raw); err != nil && !errors.Is(err, base.ErrInvalid) {
			t.Error(err)
		}
	})
}
