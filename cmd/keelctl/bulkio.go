package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
)

const (
	formatCSV   = "csv"
	formatJSONL = "jsonl"
)

// fileFormat is --format, or else what the file's name says, or "".
func fileFormat(flag, path string) (string, error) {
	if flag != "" && flag != formatCSV && flag != formatJSONL {
		return "", usage(fmt.Errorf("--format: %q is neither jsonl nor csv", flag))
	}
	byName := map[string]string{".csv": formatCSV, ".tsv": formatCSV, ".jsonl": formatJSONL, ".ndjson": formatJSONL, ".json": formatJSONL}
	return cmp.Or(flag, byName[filepath.Ext(strings.TrimSuffix(strings.ToLower(path), ".gz"))]), nil
}

// bulkLimits returns the context of an import or export, and the limit of each step.
// Only a --timeout that was given limits the whole.
func (a *app) bulkLimits(cmd *cobra.Command) (context.Context, context.CancelFunc, time.Duration) {
	if !a.given(cmd, "timeout") {
		return cmd.Context(), func() {}, time.Minute
	}
	ctx, cancel := a.bounded(cmd.Context())
	return ctx, cancel, 0
}

// showProgress draws the bar until stop is called. Without a total it shows the records.
func (a *app) showProgress(verb string, poll func() (meter, int64)) (note func(string), stop func()) {
	b, notes := a.bar(), make(chan string)
	var wg sync.WaitGroup
	wg.Go(func() {
		ticker := time.NewTicker(200 * time.Millisecond)
		defer ticker.Stop()
		defer b.end()
		for {
			select {
			case text, open := <-notes:
				if !open {
					return
				}
				b.remark("note: " + text)
			case <-ticker.C:
				m, records := poll()
				b.said = fmt.Sprintf("%s, %d records", verb, records)
				switch {
				case m.of > 0 || a.quiet:
					b.draw(m)
				case b.terminal:
					b.clear()
					b.drawn = b.said
					_, _ = io.WriteString(a.stderr, b.drawn)
				case time.Since(b.at) >= b.every:
					b.remark(b.said)
					b.at = time.Now()
				}
			}
		}
	})
	return func(text string) { notes <- text }, func() { close(notes); wg.Wait() }
}

// bulkInput counts the bytes of a file or stdin. The end of the context interrupts a read.
type bulkInput struct {
	*io.PipeReader
	size uint64 // 0 if unknown
	read atomic.Uint64
}

func (in *bulkInput) Read(p []byte) (int, error) {
	n, err := in.PipeReader.Read(p)
	in.read.Add(uint64(n))
	return n, err
}

func (a *app) openInput(ctx context.Context, path string) (*bulkInput, error) {
	source, release := a.stdin, func() error { return nil }
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, usage(err)
		}
		source, release = f, f.Close
	}
	r, w := io.Pipe()
	in := &bulkInput{PipeReader: r}
	if f, ok := source.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			in.size = uint64(info.Size())
		}
	}
	go func() {
		defer context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })()
		_, err := io.Copy(w, source)
		w.CloseWithError(cmp.Or(err, release()))
	}()
	return in, nil
}
