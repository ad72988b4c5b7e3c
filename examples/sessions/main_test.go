package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

var sample = []string{"testdata/app.log", "testdata/tv.log", "testdata/web.log"}

// expected sorts each user's clicks and cuts them at the pauses. It shares no code with the job.
func expected(t *testing.T, paths []string) (report string, clicks int) {
	t.Helper()
	byUser := map[string][]time.Time{}
	var ends []time.Time
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		var all []time.Time
		for f := range slices.Chunk(strings.Fields(string(text)), 2) {
			at, err := time.Parse(time.RFC3339, f[0])
			if err != nil {
				t.Fatal(err)
			}
			all, byUser[f[1]] = append(all, at), append(byUser[f[1]], at)
		}
		ends, clicks = append(ends, slices.MaxFunc(all, time.Time.Compare)), clicks+len(all)
	}
	horizon := slices.MinFunc(ends, time.Time.Compare).Add(-24 * time.Hour)
	var lines []string
	for user, times := range byUser {
		slices.SortFunc(times, time.Time.Compare)
		start := 0
		for i, at := range times {
			if i+1 < len(times) && times[i+1].Sub(at) <= 30*time.Minute {
				continue
			}
			if at.After(horizon) {
				lines = append(lines, fmt.Sprintf("%s %s %q %d\n", times[start].Format(time.RFC3339), at.Format(time.RFC3339), user, i+1-start))
			}
			start = i + 1
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, ""), clicks
}

// attempt runs the job. Unless stopAt is 0, it cancels all subtasks after that many
// clicks, between the keyed write and the offset write.
func attempt(t *testing.T, c *keel.Client, name string, parallelism, stopAt int, paths []string) (report string, clicks int, err error) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var n atomic.Int64
	j := job{client: c, afterClick: func() {
		if n.Add(1) == int64(stopAt) {
			cancel()
		}
	}}
	var out strings.Builder
	err = j.run(ctx, name, parallelism, paths, &out)
	return out.String(), int(n.Load()), err
}

func writeLog(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestResumesAfterEveryClickAtAnotherParallelism(t *testing.T) {
	c := cluster.New(t, cluster.Options{Nodes: 1, Shards: 2})
	want, clicks := expected(t, sample)
	if !strings.Contains(want, `12:00:00Z 2026-01-31T12:50:00Z "ann" 5`) || strings.Contains(want, "dan") {
		t.Fatalf("the sample must bridge two sessions of ann and expire those of dan:\n%s", want)
	}
	first, second := c.Client(), c.Client()
	for stopAt := 1; stopAt <= clicks; stopAt++ {
		name := fmt.Sprint("stop", stopAt)
		if _, n, err := attempt(t, first, name, 1, stopAt, sample); err == nil || n < stopAt {
			t.Fatalf("%s: stopped after %d clicks with %v", name, n, err)
		}
		got, n, err := attempt(t, second, name, 2+stopAt%3, 0, sample)
		if err != nil || got != want {
			t.Fatalf("%s: %v\n%swant\n%s", name, err, got, want)
		}
		if replayed := stopAt + n - clicks; replayed < 1 || replayed > saveEvery {
			t.Errorf("%s: replayed %d clicks, want 1 to %d", name, replayed, saveEvery)
		}
	}
}

func TestShuffledClicksWithRepeatedStops(t *testing.T) {
	c := cluster.New(t, cluster.Options{Shards: 2})
	random := rand.New(rand.NewPCG(1, 2))
	var paths []string
	for file := range 5 {
		var text strings.Builder
		for range 24 {
			at := time.Date(2026, 1, 1+random.IntN(2), 0, 5*random.IntN(100), 0, 0, time.UTC)
			fmt.Fprintf(&text, "%s user%d\n", at.Format(time.RFC3339), random.IntN(3))
		}
		paths = append(paths, writeLog(t, fmt.Sprint(file), text.String()))
	}
	for _, parallelism := range []int{3, 5, 1, 7, 2} {
		if _, n, err := attempt(t, c.Client(), "s", parallelism, 18, paths); err == nil || n < 18 {
			t.Fatalf("stopped after %d clicks with %v", n, err)
		}
	}
	want, _ := expected(t, paths)
	for _, parallelism := range []int{4, 1} {
		if got, _, err := attempt(t, c.Client(), "s", parallelism, 0, paths); err != nil || got != want {
			t.Fatalf("%v\n%swant\n%s", err, got, want)
		}
	}
}

func TestAppendedLinesCountAndBadInputDoesNot(t *testing.T) {
	c := cluster.New(t, cluster.Options{Nodes: 1}).Client()
	const two = "2026-01-31T12:00:00Z ann\n2026-01-31T13:00:00Z ann\n"
	for _, text := range []string{two, two + "2026-01-01T00:00:00Z ann\n2026-01-31T12:30:00Z ann\n"} {
		paths := []string{writeLog(t, "a", text)}
		want, _ := expected(t, paths)
		if got, n, err := attempt(t, c, "s", 2, 0, paths); err != nil || got != want || n != 2 {
			t.Fatalf("%d clicks, %v\n%swant\n%s", n, err, got, want)
		}
	}
	for want, paths := range map[string][]string{
		"one or more":         nil,
		"different file name": {sample[0], sample[0]},
		"missing":             sample,
		"shorter":             {writeLog(t, "a", two)},
		"a:3":                 {writeLog(t, "a", two+"noon ann\n")},
	} {
		if _, n, err := attempt(t, c, "s", 2, 0, paths); err == nil || !strings.Contains(err.Error(), want) || n != 0 {
			t.Errorf("%d clicks, %v; want %q", n, err, want)
		}
	}
}
