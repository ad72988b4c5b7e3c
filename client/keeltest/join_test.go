package keeltest_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

// joined collects a join's rows by key, as text such as "+a/nil".
type joined struct {
	*keel.Join[string, string]
	t      *testing.T
	joiner *keel.Joiner[string, string]
	rows   map[int64][]string
	// failAt makes the delivery with that number fail.
	calls, failAt int
}

var errSink = errors.New("the sink failed")

func joinKeyspace(s *keeltest.Server) *keel.Keyspace {
	return s.Client().Keyspace("joins", keel.Int64.Type())
}

func newJoined(t *testing.T, k *keel.Keyspace, kind keel.JoinKind, batch int) *joined {
	j := &joined{t: t, rows: map[int64][]string{}}
	var err error
	j.Join, err = keel.DeclareJoin(t.Context(), k, fmt.Sprint("j", kind, "-", batch), kind, keel.String, keel.String)
	j.must(err)
	j.joiner = j.Joiner(keel.JoinOptions{MaxRecords: batch, MaxDelay: time.Hour}, j.emit)
	return j
}

func (j *joined) must(err error) {
	j.t.Helper()
	if err != nil {
		j.t.Fatal(err)
	}
}

func (j *joined) emit(r keel.JoinRow[string, string]) error {
	if j.calls++; j.calls == j.failAt {
		return errSink
	}
	text := func(s *string) string {
		if s == nil {
			return "nil"
		}
		return fmt.Sprintf("%.4s", *s)
	}
	key := r.Key.(int64)
	j.rows[key] = append(j.rows[key], map[bool]string{false: "+", true: "-"}[r.Retract]+text(r.Left)+"/"+text(r.Right))
	return nil
}

func (j *joined) send(records ...keel.JoinRecord) error {
	for _, r := range records {
		j.must(j.joiner.Add(j.t.Context(), r))
	}
	return j.joiner.Flush(j.t.Context())
}

// expect checks the rows of key 1 since the last call.
func (j *joined) expect(want string, records ...keel.JoinRecord) {
	j.t.Helper()
	j.must(j.send(records...))
	if got := strings.Join(j.rows[1], " "); got != want {
		j.t.Fatalf("got %q, want %q", got, want)
	}
	clear(j.rows)
}

// table applies the rows of a key in order.
func (j *joined) table(key int64) map[string]int {
	table := map[string]int{}
	for _, row := range j.rows[key] {
		if row[0] == '+' {
			table[row[1:]]++
		} else if table[row[1:]]--; table[row[1:]] < 0 {
			j.t.Fatalf("%s retracts nothing in %v", row, j.rows[key])
		}
	}
	maps.DeleteFunc(table, func(_ string, n int) bool { return n == 0 })
	return table
}

func nestedLoopJoin(kind keel.JoinKind, left, right []string) map[string]int {
	switch {
	case len(right) == 0 && kind&keel.LeftJoin != 0:
		right = []string{"nil"}
	case len(left) == 0 && kind&keel.RightJoin != 0:
		left = []string{"nil"}
	}
	table := map[string]int{}
	for _, l := range left {
		for _, r := range right {
			table[l+"/"+r]++
		}
	}
	return table
}

// B74: empty records are values, and outer joins stay outer at every batch size.
func TestJoinEqualsANestedLoopAtEveryBatchSize(t *testing.T) {
	k := joinKeyspace(keeltest.New(t, keeltest.Options{}))
	for kind := range keel.FullJoin + 1 {
		var unbatched map[int64][]string
		for _, batch := range []int{1, 7, 1000} {
			j, rnd := newJoined(t, k, kind, batch), rand.New(rand.NewPCG(uint64(kind), 1))
			var live [4][2][]string
			for range 4 {
				var records []keel.JoinRecord
				for range 30 {
					key, side, value := rnd.IntN(len(live)), rnd.IntN(2), []string{"", "\x00a"}[rnd.IntN(2)]
					r, own := []keel.JoinRecord{j.Left(key, value), j.Right(key, value)}[side], &live[key][side]
					if i := slices.Index(*own, value); rnd.IntN(5) < 2 {
						*own = append(*own, value)
					} else if r = r.Retraction(); i >= 0 {
						*own = slices.Delete(*own, i, i+1)
					}
					records = append(records, r)
				}
				j.must(j.send(records...))
				for key, sides := range live {
					if got, want := j.table(int64(key)), nestedLoopJoin(kind, sides[0], sides[1]); !maps.Equal(got, want) {
						t.Fatalf("kind %d, batch %d, key %d: %v, want %v", kind, batch, key, got, want)
					}
				}
			}
			if batch == 1 {
				unbatched = j.rows
			} else if !maps.EqualFunc(j.rows, unbatched, slices.Equal) {
				t.Errorf("kind %d: batches of %d give other rows than single records", kind, batch)
			}
		}
	}
}

func TestJoinRecordsExpireButUndeliveredRowsDoNot(t *testing.T) {
	s := keeltest.New(t, keeltest.Options{})
	j := newJoined(t, joinKeyspace(s).WithTTL(keel.TTL{Duration: time.Hour}), keel.LeftJoin, 0)
	j.expect("", j.Right(1, "x"))
	s.Advance(40 * time.Minute)
	j.expect("+a/x", j.Left(1, "a"))
	s.Advance(40 * time.Minute)
	j.expect("+b/nil +a/y -b/nil +b/y", j.Right(1, "x").Retraction(), j.Left(1, "b"), j.Right(1, "y"))

	j.failAt = j.calls + 2
	if err := j.send(j.Right(1, "z")); !errors.Is(err, errSink) {
		t.Fatal(err)
	}
	s.Advance(2 * time.Hour)
	j.expect("+a/z +b/z +c/nil", j.Left(1, "c"))
}

func TestJoinInEventTime(t *testing.T) {
	k := joinKeyspace(keeltest.New(t, keeltest.Options{})).WithTTL(keel.TTL{Duration: 10 * time.Second, EventTime: true})
	j := newJoined(t, k, keel.InnerJoin, 0)
	j.expect("", j.Left(1, "old").At(time.Unix(100, 0)), j.Left(1, "new").At(time.Unix(108, 0)))
	j.must(k.AdvanceWatermark(t.Context(), time.Unix(112, 0)))
	j.expect("+new/late", j.Right(1, "late").At(time.Unix(50, 0)), j.Left(1, "next"))
}

func TestRecoverDeliversWhatACrashedJoinerLeft(t *testing.T) {
	j := newJoined(t, joinKeyspace(keeltest.New(t, keeltest.Options{})), keel.InnerJoin, 0)
	j.expect("+a/x", j.Left(1, "a"), j.Right(1, "x"))
	j.failAt = j.calls + 1
	if err := j.send(j.Right(1, "y")); !errors.Is(err, errSink) {
		t.Fatal(err)
	}
	j.joiner = j.Joiner(keel.JoinOptions{}, j.emit)
	j.must(errors.Join(j.Recover(t.Context(), j.emit), j.Recover(t.Context(), j.emit)))
	j.expect("+a/y")

	j.must(j.joiner.Add(t.Context(), j.Right(1, "z")))
	<-j.joiner.Due()
	if j.expect("+a/z"); j.joiner.Due() != nil {
		t.Error("an empty Joiner is due")
	}
}

func TestJoinSplitsLargeResultsAndRefusesOneRecordThatIsTooMuch(t *testing.T) {
	j := newJoined(t, joinKeyspace(keeltest.New(t, keeltest.Options{Shards: 1})), keel.InnerJoin, 0)
	large := strings.Repeat("L", 900<<10)
	var records []keel.JoinRecord
	for key := range 6 { // together more than an entry may write, and key 0 more than a mutation
		j.must(j.send(j.Left(key, large)))
		records = append(records, slices.Repeat([]keel.JoinRecord{j.Right(key, "r")}, 18)...)
	}
	j.must(j.send(append(records, j.Right(0, "r"), j.Right(0, "r"))...))
	if j.calls != len(records)+2 || j.table(0)["LLLL/r"] != 20 {
		t.Fatalf("the rows are %v", j.rows)
	}

	var refused *keel.JoinRefusedError
	if err := j.send(j.Left(0, large), j.Right(0, "s")); !errors.As(err, &refused) || refused.Value != large || !errors.Is(err, keel.ErrTooLarge) {
		t.Fatal(err)
	}
	if j.must(j.send()); !maps.Equal(j.table(0), map[string]int{"LLLL/r": 20, "LLLL/s": 1}) {
		t.Errorf("after the refusal: %v", j.table(0))
	}
}

func TestJoinRefusesBadInput(t *testing.T) {
	k := joinKeyspace(keeltest.New(t, keeltest.Options{}))
	j := newJoined(t, k, keel.InnerJoin, 0)
	for i, r := range []keel.JoinRecord{{}, newJoined(t, k, keel.LeftJoin, 0).Left(1, "a"), j.Left("text", "a"), j.Left(1, "a").At(time.Time{}), j.Left(1, strings.Repeat("a", 2<<20))} {
		if err := j.joiner.Add(t.Context(), r); !errors.Is(err, keel.ErrInvalid) && !errors.Is(err, keel.ErrTooLarge) {
			t.Errorf("record %d: %v", i, err)
		}
	}
	m, err := keel.OpenMap(t.Context(), k, "j0-0", keel.Bytes, keel.Bytes)
	j.must(err)
	_, err = m.PutNull(t.Context(), 1, []byte("a"))
	j.must(err)
	if err := j.send(j.Right(1, "x"), j.Left(1, "a")); err == nil || !strings.Contains(err.Error(), "no join has written") {
		t.Fatal(err)
	}
	_, err = j.Clear(t.Context(), 1)
	j.must(err)
	j.expect("+a/x")
}

func TestJoinRecordsKeepTheirWindow(t *testing.T) {
	j := newJoined(t, joinKeyspace(keeltest.New(t, keeltest.Options{})), keel.InnerJoin, 0)
	j.expect("+w/y", j.Right(1, "x"), j.In("").Left(1, "e"), j.In("w").Left(1, "w"), j.In("w").Right(1, "y"))
	j.failAt = j.calls + 1
	if err := j.send(j.In("w").Right(1, "z")); !errors.Is(err, errSink) {
		t.Fatal(err)
	}
	var windows string
	for range 2 {
		j.must(j.Recover(t.Context(), func(row keel.JoinRow[string, string]) error {
			name, _ := row.Namespace.Bytes()
			windows += string(name)
			return nil
		}))
	}
	if windows != "w" {
		t.Errorf("recovered rows of the windows %q", windows)
	}
}

func TestARecordOfAnotherCodecDoesNotBlockAJoin(t *testing.T) {
	k := joinKeyspace(keeltest.New(t, keeltest.Options{}))
	j := newJoined(t, k, keel.InnerJoin, 0)
	raw, err := keel.DeclareJoin(t.Context(), k, "j0-0", keel.InnerJoin, keel.Bytes, keel.Bytes)
	j.must(err)
	wantBytes := func(err error) {
		t.Helper()
		if bad := new(keel.JoinDecodeError); !errors.As(err, &bad) || string(*bad.Row.Right) != "\xff" {
			t.Fatal(err)
		}
	}
	wantBytes(j.send(raw.Right(1, []byte{0xFF}), j.Right(1, "x"), j.Left(1, "a")))
	j.expect("+a/x")

	wantBytes(j.send(j.Left(1, "b")))
	j.joiner = j.Joiner(keel.JoinOptions{}, j.emit)
	wantBytes(j.Recover(t.Context(), j.emit))
	j.must(j.Recover(t.Context(), j.emit))
	j.expect("+b/x")
}
