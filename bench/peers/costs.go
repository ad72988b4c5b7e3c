package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/keelstate/keelstate/tests/procs"
)

// The counters of a node. They depend less on the machine's speed than times do.
const (
	voluntarySwitches = iota
	involuntarySwitches
	readCalls
	writeCalls
	allocations
	allocatedBytes
	costCount
)

type costs [costCount]float64

var costTitles = [costCount]string{"voluntary context switches", "involuntary context switches", "read system calls", "write system calls", "heap allocations", "heap bytes"}

// readCosts sums the counters of the nodes. The heap is Go's, without RocksDB's.
func readCosts(ctx context.Context, of []*procs.Node) (c costs, err error) {
	for _, n := range of {
		if err := errors.Join(c.addProcess(n.Cmd.Process.Pid), c.addHeap(ctx, n.HTTP)); err != nil {
			return c, fmt.Errorf("reading the counters of %s: %w", n.ID, err)
		}
	}
	return c, nil
}

func (c *costs) addProcess(pid int) error {
	// The status of a process has the context switches of its first thread only.
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	if err != nil {
		return err
	}
	for _, thread := range threads {
		err := c.addFile(thread, map[string]int{"voluntary_ctxt_switches:": voluntarySwitches, "nonvoluntary_ctxt_switches:": involuntarySwitches})
		if ended := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH); err != nil && !ended {
			return err
		}
	}
	return c.addFile(fmt.Sprintf("/proc/%d/io", pid), map[string]int{"syscr:": readCalls, "syscw:": writeCalls})
}

func (c *costs) addFile(path string, labels map[string]int) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return c.add(string(text), labels)
}

func (c *costs) addHeap(ctx context.Context, addr string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/metrics", nil)
	if err != nil {
		return err
	}
	// Otherwise the node would allocate a compressor, which counts as the calls' cost.
	request.Header.Set("Accept-Encoding", "identity")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	return c.add(string(text), map[string]int{"go_memstats_mallocs_total": allocations, "go_memstats_alloc_bytes_total": allocatedBytes})
}

// add finds each label in lines of a label and a number, and adds that to the label's counter.
func (c *costs) add(text string, labels map[string]int) error {
	for label, counter := range labels {
		_, rest, _ := strings.Cut("\n"+text, "\n"+label)
		number, _, _ := strings.Cut(rest, "\n")
		n, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
		if err != nil {
			return fmt.Errorf("no number for %s: %w", label, err)
		}
		c[counter] += n
	}
	return nil
}

// perCall takes two readings from before the calls and one from after them. The first two
// differ by what a reading itself costs the nodes, which matters when the calls are few.
func perCall(first, before, after costs, calls int) (c costs) {
	for i := range c {
		c[i] = (after[i] - before[i] - (before[i] - first[i])) / float64(calls)
	}
	return c
}
