package crashtest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// rowsPerFile divides the number of sample flights.
	rowsPerFile = 40
	// mostAhead bounds the job's backlog on a busy machine.
	mostAhead = 50 * rowsPerFile
)

// flinkFeed gives flights to the job in flink/flights until it is stopped, and judges the job's output.
type flinkFeed struct {
	*flink
	rows         []string // fed round and round
	fed, counted atomic.Int64
	stop         func()
	// outputs has a folder for each job that reads the flights.
	outputs []string
	// repeats says that the jobs go back to earlier points, and so may give a count again.
	repeats bool
}

func (f *flink) feedFlights(outputs ...string) *flinkFeed {
	text, err := os.ReadFile("../../examples/flights/testdata/flights-20k.csv")
	noError(f.t, err)
	feed := &flinkFeed{flink: f, outputs: outputs, rows: slices.Collect(strings.Lines(string(text)))[1:]}
	ctx, cancel := context.WithCancel(f.t.Context())
	var feeding sync.WaitGroup
	feeding.Go(func() {
		hidden := filepath.Join(f.home, "input", ".next")
		for ; ctx.Err() == nil; pause(ctx, 200*time.Millisecond) {
			n := int(feed.fed.Load())
			if n >= int(feed.counted.Load())+mostAhead {
				continue
			}
			rows := feed.rows[n%len(feed.rows):][:rowsPerFile]
			err := os.WriteFile(hidden, []byte(strings.Join(rows, "")), 0o600)
			if err = errors.Join(err, os.Rename(hidden, filepath.Join(f.home, "input", strconv.Itoa(n)))); err != nil {
				f.t.Error(err)
				return
			}
			feed.fed.Add(rowsPerFile)
		}
	})
	feed.stop = func() { cancel(); feeding.Wait() }
	f.t.Cleanup(feed.stop)
	return feed
}

// output returns the committed lines: for each flight, the summary of its origin so far.
func (f *flinkFeed) output(folder string) (lines []string) {
	files, err := filepath.Glob(filepath.Join(f.home, folder, "*", "part-*"))
	noError(f.t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		noError(f.t, err)
		lines = slices.AppendSeq(lines, strings.Lines(string(text)))
	}
	seen := map[[2]string]bool{}
	return slices.DeleteFunc(lines, func(line string) bool {
		count := [2]string(strings.SplitN(line, ",", 3))
		again := seen[count]
		seen[count] = true
		return again && f.repeats
	})
}

// goesOn waits until the job has committed rows that are fed only after this call.
func (f *flinkFeed) goesOn(when string) {
	f.t.Helper()
	f.awaitCount(int(f.fed.Load())+2*rowsPerFile, when)
}

// finish stops feeding and waits until the job has committed all rows.
func (f *flinkFeed) finish() {
	f.t.Helper()
	f.stop()
	f.awaitCount(int(f.fed.Load()), "at the end")
}

func (f *flinkFeed) awaitCount(fed int, when string) {
	f.t.Helper()
	f.await(fmt.Sprintf("%d rows are counted %s", fed, when), func() error {
		counted := math.MaxInt
		for _, folder := range f.outputs {
			counted = min(counted, len(f.output(folder)))
		}
		if f.counted.Store(int64(counted)); counted < fed {
			return fmt.Errorf("%d are", counted)
		}
		return nil
	})
}

func (f *flinkFeed) judge() {
	for _, folder := range f.outputs {
		f.judgeOne(f.output(folder))
	}
}

// judgeOne requires the counts 1 to n once each for an origin with n flights, and the right summary with the last.
func (f *flinkFeed) judgeOne(output []string) {
	type origin struct {
		flights, distance int
		destinations      map[string]int
	}
	origins := map[string]*origin{}
	for i := range int(f.fed.Load()) {
		row := strings.Split(strings.TrimSpace(f.rows[i%len(f.rows)]), ",")
		distance, err := strconv.Atoi(row[2])
		noError(f.t, err)
		if origins[row[3]] == nil {
			origins[row[3]] = &origin{destinations: map[string]int{}}
		}
		o := origins[row[3]]
		o.flights++
		o.distance += distance
		o.destinations[row[4]]++
	}
	lines := map[string][]string{}
	for _, line := range output {
		fields := strings.Split(strings.TrimSpace(line), ",")
		lines[fields[0]+","+fields[1]] = fields
	}
	if fed := int(f.fed.Load()); len(output) != fed || len(lines) != fed {
		f.t.Errorf("%d flights gave %d lines with %d different counts", fed, len(output), len(lines))
	}
	for name, o := range origins {
		var last []string
		for n := 1; n <= o.flights; n++ {
			if last = lines[fmt.Sprint(name, ",", n)]; last == nil {
				f.t.Fatalf("%s has %d flights, and no line counts %d", name, o.flights, n)
			}
		}
		top := ""
		for d, n := range o.destinations {
			if most := o.destinations[top]; n > most || n == most && d < top {
				top = d
			}
		}
		if last[2] != strconv.Itoa(len(o.destinations)) || last[5] != strconv.Itoa(o.distance) || last[8] != top {
			f.t.Errorf("got %v, want %d destinations, %d miles and most flights to %s", last, len(o.destinations), o.distance, top)
		}
	}
}
