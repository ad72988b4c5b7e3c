// Command sessions groups clicks into event-time session windows, exactly once. See README.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	keel "github.com/keelstate/keelstate/client"
)

const gap, retention, saveEvery = 30 * time.Minute, 24 * time.Hour, 4

type click struct {
	user string
	at   int64 // Unix milliseconds
}

type offset struct {
	File string
	Next int
}

// progress is written atomically with a user's windows, so that replayed clicks are skipped.
type progress struct {
	Next   map[string]int // by file
	Newest int64
}

type job struct {
	client     *keel.Client
	seen       *keel.Value[progress]
	windows    *keel.Map[int64, int64] // from the first click of a session to its last
	clicks     *keel.Reducing[int64]   // one namespace per session
	afterClick func()                  // tests stop the job here
}

func main() {
	endpoints := flag.String("endpoints", "127.0.0.1:7401", "nodes, separated by commas")
	certsDir := flag.String("certs-dir", "", "directory written by keelctl certs client; turns on TLS")
	keyspace := flag.String("keyspace", "sessions", "keyspace of the states")
	parallelism := flag.Int("parallelism", 2, "number of subtasks")
	flag.Parse()
	ctx := context.Background()
	client, err := keel.Open(ctx, strings.Split(*endpoints, ","), keel.WithCertsDir(*certsDir))
	if err == nil {
		j := job{client: client, afterClick: func() {}}
		err = errors.Join(j.run(ctx, *keyspace, *parallelism, flag.Args(), os.Stdout), client.Close(ctx))
	}
	if err != nil {
		log.Fatal(err)
	}
}

// read returns the clicks by file name, and the event time that every file has reached.
func read(paths []string) (files map[string][]click, watermark int64, err error) {
	files = map[string][]click{}
	newest := make([]int64, len(paths))
	for i, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, 0, err
		}
		var clicks []click
		for n, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
			when, user, _ := strings.Cut(strings.TrimSpace(line), " ")
			if at, err := time.Parse(time.RFC3339, when); err == nil && user != "" && at.Unix() >= 0 {
				clicks, newest[i] = append(clicks, click{strings.TrimSpace(user), at.UnixMilli()}), max(newest[i], at.UnixMilli())
			} else if when != "" {
				return nil, 0, fmt.Errorf("%s:%d: got %.80q, want a line like 2026-01-31T12:00:00Z ann", path, n+1, line)
			}
		}
		files[filepath.Base(path)] = clicks
	}
	if len(paths) == 0 || len(files) != len(paths) {
		return nil, 0, errors.New("give one or more click logs, each with a different file name")
	}
	return files, slices.Min(newest), nil
}

func (j *job) run(ctx context.Context, name string, parallelism int, paths []string, out io.Writer) error {
	files, watermark, err := read(paths)
	if err != nil {
		return err
	}
	// Declaring the list with another parallelism redistributes the offsets.
	offsets, err := keel.DeclareOperatorList(ctx, j.client, name+".offsets", keel.Split, parallelism, keel.JSON[offset]())
	if err != nil {
		return err
	}
	users := j.client.Keyspace(name, keel.String.Type()).WithTTL(keel.TTL{Duration: retention, EventTime: true})
	var errs [3]error
	j.seen, errs[0] = keel.DeclareValue(ctx, users, "seen", keel.JSON[progress]())
	j.windows, errs[1] = keel.DeclareMap(ctx, users, "windows", keel.Int64, keel.Int64)
	j.clicks, errs[2] = keel.DeclareReducing(ctx, users, "clicks", "sum", keel.Int64)
	known, err := offsets.All(ctx)
	if i := slices.IndexFunc(known, func(o offset) bool { return o.Next > len(files[o.File]) }); i >= 0 {
		err = fmt.Errorf("%q is missing or shorter than before; give the whole file, or use another --keyspace", known[i].File)
	}
	err = errors.Join(append(errs[:], err)...)
	for i, file := range slices.Sorted(maps.Keys(files)) {
		if err == nil && !slices.ContainsFunc(known, func(o offset) bool { return o.File == file }) {
			_, err = offsets.Add(ctx, i%parallelism, offset{File: file})
		}
	}
	var subtasks errgroup.Group
	for i := 0; err == nil && i < parallelism; i++ {
		subtasks.Go(func() error { return j.consume(ctx, offsets, i, files) })
	}
	if err := errors.Join(err, subtasks.Wait()); err != nil {
		return err
	}
	// All offsets are stored, so no replay needs the state that expires now.
	if err := users.AdvanceWatermark(ctx, time.UnixMilli(watermark)); err != nil {
		return err
	}
	return j.report(ctx, out)
}

// consume counts the files of one subtask. It stores an offset after the clicks before it.
func (j *job) consume(ctx context.Context, offsets *keel.OperatorList[offset], subtask int, files map[string][]click) error {
	mine, err := offsets.Get(ctx, subtask)
	for i := range mine {
		for o, clicks := &mine[i], files[mine[i].File]; err == nil && o.Next < len(clicks); {
			err = j.add(ctx, *o, clicks[o.Next])
			j.afterClick()
			if o.Next++; err == nil && (o.Next%saveEvery == 0 || o.Next == len(clicks)) {
				_, err = offsets.Update(ctx, subtask, mine...)
			}
		}
	}
	return err
}

// add merges a click with the sessions within the gap, in one atomic batch.
func (j *job) add(ctx context.Context, o offset, c click) error {
	seen, err := j.seen.Load(ctx, c.user)
	if err != nil || o.Next < seen.Value.Next[o.File] {
		return err
	}
	p, unchanged := seen.Value, j.seen.IfVersion(c.user, seen.Version)
	if !seen.Found {
		p.Next, unchanged = map[string]int{}, j.seen.IfAbsent(c.user)
	}
	p.Next[o.File], p.Newest = o.Next+1, max(p.Newest, c.at)
	batch := j.client.Batch().Require(unchanged).Add(j.seen.SetOp(c.user, p).At(time.UnixMilli(p.Newest)))
	first, last := c.at, c.at
	var merged []keel.Namespace
	for w, err := range j.windows.Entries(ctx, c.user) {
		if err != nil {
			return err
		}
		if w.Key-gap.Milliseconds() <= c.at && c.at <= w.Value+gap.Milliseconds() {
			first, last = min(first, w.Key), max(last, w.Value)
			if c.at < w.Key || c.at > w.Value { // the window grows, so its namespace changes
				merged = append(merged, keel.NamespaceOf([]byte(window(w.Key, w.Value))))
				batch.Add(j.windows.RemoveOp(c.user, w.Key))
			}
		}
	}
	session := j.clicks.In(window(first, last))
	if len(merged) > 0 {
		batch.Add(session.MergeNamespacesOp(c.user, merged...))
	}
	batch.Add(session.AddOp(c.user, 1), j.windows.PutOp(c.user, first, last))
	if _, err = batch.Commit(keel.WithEventTime(ctx, time.UnixMilli(last))); errors.Is(err, keel.ErrPrecondition) {
		return j.add(ctx, o, c) // another subtask changed this user first
	}
	return err
}

func window(first, last int64) string {
	return time.UnixMilli(first).UTC().Format(time.RFC3339Nano) + " " + time.UnixMilli(last).UTC().Format(time.RFC3339Nano)
}

func (j *job) report(ctx context.Context, out io.Writer) error {
	var lines []string
	for s, err := range j.clicks.Scan(ctx, keel.ScanOptions{}) {
		if err != nil {
			return err
		}
		span, _ := s.Namespace.Bytes()
		lines = append(lines, fmt.Sprintf("%s %q %d\n", span, s.Key, s.Value))
	}
	slices.Sort(lines)
	_, err := io.WriteString(out, strings.Join(lines, ""))
	return err
}
