// Command protocolsuite checks a client against the rules of docs/writing-a-client.md. It serves scripted
// nodes on loopback, and tells the client what to do through a small driver program (docs/protocol-suite.md).
//
// It must not know any client.
//
// Concurrency: each scenario has nodes of its own. A driver process runs one scenario at a time.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// scenario checks some rules.
type scenario struct {
	rules string // their ids in the manual
	name  string
	needs string // a feature of the driver, if any
	run   func(*trial)
}

func (s scenario) String() string { return s.rules + ": " + s.name }

func scenarios() []scenario {
	return slices.Concat(connectionScenarios(), sessionScenarios(), batchScenarios(), rescaleScenarios(),
		requestScenarios(), rollbackScenarios(), valueScenarios())
}

// bothWays checks rules with single writes, and again with batches. A client may have two paths for them.
func bothWays(rules, name string, run func(*trial)) []scenario {
	return []scenario{{rules, name, "", run}, {rules, name + ", in a batch", "batches", func(t *trial) {
		t.inBatches = true
		run(t)
	}}}
}

func main() { os.Exit(run(os.Args[1:], os.Stdout)) }

func run(args []string, out io.Writer) (exit int) {
	flags := flag.NewFlagSet("protocolsuite [flags] DRIVER [ARGUMENT...]", flag.ContinueOnError)
	only := flags.String("run", "", "run only the scenarios that match this regular expression")
	parallel := flags.Int("parallel", 4, "driver processes to run at once")
	if flags.Parse(args) != nil {
		return 2
	}
	pattern, err := regexp.Compile(*only)
	chosen := slices.DeleteFunc(scenarios(), func(s scenario) bool {
		return err != nil || !pattern.MatchString(s.String())
	})
	switch {
	case flags.NArg() == 0:
		fmt.Fprintln(out, "give the command that starts your driver; see docs/protocol-suite.md")
		return 2
	case len(chosen) == 0:
		fmt.Fprintf(out, "no scenario matches %q; give a rule's id, such as S4, or a part of a name\n", *only)
		return 2
	}
	r := &report{out: out, left: chosen}
	var workers sync.WaitGroup
	for range min(max(*parallel, 1), len(chosen)) {
		workers.Go(func() { r.work(flags.Args()) })
	}
	if workers.Wait(); r.broken != nil {
		fmt.Fprintf(out, "the driver does not start (see docs/protocol-suite.md): %v\n", r.broken)
		return 2
	}
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", r.passed, r.failed, r.skipped)
	if r.failed > 0 || r.passed == 0 {
		return 1
	}
	return 0
}

// report hands out the scenarios and prints their results.
type report struct {
	mu                      sync.Mutex
	out                     io.Writer
	left                    []scenario
	broken                  error
	passed, failed, skipped int
}

func (r *report) next() (s scenario, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ok = len(r.left) > 0 && r.broken == nil; ok {
		s, r.left = r.left[0], r.left[1:]
	}
	return s, ok
}

func (r *report) note(count *int, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*count++
	fmt.Fprintln(r.out, strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "\n     "))
}

func (r *report) work(command []string) {
	var d *driver
	defer func() { d.stop() }()
	for s, ok := r.next(); ok; s, ok = r.next() {
		if d == nil {
			var err error
			if d, err = startDriver(command); err == nil {
				err = warmUp(d)
			}
			if err != nil {
				r.mu.Lock()
				r.broken = err
				r.mu.Unlock()
				return
			}
		}
		if s.needs != "" && !d.has(s.needs) {
			r.note(&r.skipped, "skip %s (needs %s)", s, s.needs)
		} else if err := try(s, d); err != nil {
			r.note(&r.failed, "FAIL %s\n%v", s, err)
			d.stop() // it may be in the middle of a command
			d = nil
		} else {
			r.note(&r.passed, "ok   %s", s)
		}
	}
}
