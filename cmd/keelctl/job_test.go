package main

import (
	"errors"
	"io"
	"strconv"
	"strings"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	"github.com/keelstate/keelstate/cmd/internal/bulk"
)

// billing is a job that adds 1 to one of eight keys for each record of its source.
type billing struct {
	shell
	client *keel.Client
	job    *keel.Job
	sums   *keel.Reducing[int64]
}

func newBilling(t *testing.T, shards int) *billing {
	c := cluster.New(t, cluster.Options{Nodes: 1, Shards: shards})
	return &billing{shell: shell{t, c.Endpoints()[0]}, client: c.Client()}
}

func (b *billing) acquire(groups keel.KeyGroups, label string) *keel.Owner {
	b.Helper()
	b.do("state declare k billing --kind job", "state declare k sums --kind reducing --function sum --value-type int64")
	space := b.client.Keyspace("k", keel.String.Type())
	var err error
	b.job, err = keel.OpenJob(b.Context(), space, "billing")
	b.check(err)
	b.sums, err = keel.OpenReducing(b.Context(), space, "sums", keel.Int64)
	b.check(err)
	o, err := b.job.Acquire(b.Context(), groups, label)
	b.check(err)
	return o
}

// consume reads the source from the job's offset up to end.
func (b *billing) consume(o *keel.Owner, end uint64) {
	b.Helper()
	offset, err := o.Offset("p\x1b")
	b.check(err)
	batch := o.Batch()
	for ; offset < end; offset++ {
		if key := strconv.FormatUint(offset%8, 10); o.Owns(key) {
			batch.Record("p\x1b", offset, b.sums.AddOp(key, 1))
		} else {
			batch.Record("p\x1b", offset)
		}
	}
	_, err = batch.Commit(b.Context())
	b.check(errors.Join(err, o.Flush(b.Context())))
}

func TestJobShowAndFence(t *testing.T) {
	t.Parallel()
	b := newBilling(t, 4)
	first, second := b.acquire(keel.KeyGroups{Hi: 100}, "<one>"), b.acquire(keel.KeyGroups{Lo: 100, Hi: 102}, "two")
	b.consume(first, 16)
	_, err := second.Batch().SetPosition([]byte("\xff\x1b")).Add(second.AdvanceOp(100)).Commit(t.Context())
	b.check(err)
	rows := func(flags string) string {
		return strings.Join(strings.Fields(b.do("job show k billing --columns lo,hi,owner,token,offsets,position" + flags))[6:], " ")
	}
	b.same(rows(""), `0 100 <one> 1 {"p\u001b":16} - 100 101 two 1 - \xff\x1b 101 102 two 1 - - 102 128 - 0 - -`)
	b.same(rows(" --key-groups 100 --hex --consistency follower"), "100 101 two 1 - ff1b")
	b.expect("", "job show k billing --key-groups 0 -o jsonl", exitDone, `"committed":"20`)
	b.expect("", "state drop k billing", exitUsage, "holds 101 positions of key groups in 4 shards; its workers can write no more")

	b.expect("", "job fence k billing --key-groups 0:200", exitUsage, "<= 128")
	b.expect("", "job fence k sums", exitRefused, "reducing")
	b.expect("", "job fence k billing --key-groups 0:100 -o jsonl", exitDone, `"lo":0,"hi":100,"token":2`)
	if err := first.Flush(t.Context()); !errors.Is(err, keel.ErrFenced) {
		t.Errorf("the fenced worker: %v", err)
	}
	b.check(second.Reload(t.Context()))
	b.same(rows(" --key-groups 0:100"), `0 100 keelctl job fence 2 {"p\u001b":16} -`)
}

// exportBilling returns an export whose two workers are at different offsets.
func exportBilling(t *testing.T) (*billing, string) {
	b := newBilling(t, 2)
	b.consume(b.acquire(keel.KeyGroups{Hi: 64}, ""), 16)
	b.consume(b.acquire(keel.KeyGroups{Lo: 64, Hi: 128}, ""), 8)
	b.do("state declare k sums --kind reducing --function sum --value-type int64 --feed-age 2h --feed-bytes 3MiB",
		"state declare k e --kind event-timers", "timer set k e --key a --time 0", "timer set k e --key a --namespace w --time 5000",
		"state declare k p --kind processing-timers", "timer set k p --key =b --time 9999-01-01T00:00:00Z")
	return b, b.do("export k")
}

func TestImportedJobContinuesExactlyOnce(t *testing.T) {
	t.Parallel()
	from, file := exportBilling(t)
	from.golden("../v2/export.jsonl", file)
	to := newBilling(t, 3)
	to.expect(file, "import - --dry-run", exitDone, "")
	to.expect("", "export k", exitNotFound, "")
	to.expect(strings.TrimSuffix(file, `{"end":true}`+"\n"), "import -", exitUnknown, "incomplete")
	to.expect("", "job show k billing", exitNotFound, "")
	// As a run leaves it that was killed among the positions.
	lines := strings.SplitAfter(file, "\n")
	to.expect(lines[0]+lines[1]+strings.Replace(lines[2], `"hi":64`, `"hi":9`, 1)+`{"end":true}`, "import -", exitDone, "")
	to.expect(file, "import - -o jsonl", exitDone, `"imported":2,`)
	to.same(to.do("export k"), file)
	if changes, _ := to.feedLines(to.do("watch k sums --from oldest --until-caught-up")); len(changes) != 8 {
		t.Errorf("the feed has %q", changes)
	}

	worker := to.acquire(keel.KeyGroups{}, "")
	to.do("state declare k sums --kind reducing --function sum --value-type int64 --no-feed")
	to.expect(file, "import - -o jsonl", exitDone, `"imported":0,`)
	to.expect("", "state list k -o jsonl --columns name,feed", exitDone, `"name":"sums","feed":false`)
	to.consume(worker, 24) // it was not fenced
	to.same(to.column("value", "scan k sums"), "3 3 3 3 3 3 3 3")
	to.do("state drop k e --yes")
	to.expect(file, "import -", exitRefused, "another position in key group 0")
	to.expect("", "timer list k e", exitNotFound, "")
	to.expect(file, "import - copy", exitDone, "")
	to.same(to.do("export copy"), strings.ReplaceAll(file, `"keyspace":"k"`, `"keyspace":"copy"`))

	table := from.do("export k e --format csv")
	from.golden("../v2/timers.csv", table)
	to.expect(table, "import - csv e --kind event-timers", exitDone, "")
	to.same(to.do("export csv e --format csv"), table)
	to.expect("key,value\na,-1\n", "import - csv e --id early --dry-run", exitFailed, "line 2")
	to.expect(table, "import - k billing", exitRefused, "JSON Lines")
	from.same(from.expect("", "export k billing --format csv", exitRefused, "JSON Lines"), "")
}

func TestImportChecksJobsBeforeItWrites(t *testing.T) {
	t.Parallel()
	s := newShell(t, 1)
	const state = `{"state":{"keyspace":"k","name":"v","kind":"value","keyType":"string","valueType":"string"}}` + "\n" + `{"key":"a","value":"b"}` + "\n"
	const job = `{"job":{"keyspace":"k","name":"j","keyType":"string","keyGroups":4}}` + "\n"
	file := func(runs ...string) string {
		return `{"keelstate":"export","version":2}` + "\n" + job + strings.Join(runs, "\n") + "\n" + state + `{"end":true}`
	}
	low := `{"lo":0,"hi":2,"position":"x"}`
	s.expect(file(low), "import -", exitRefused, "import into a cluster with 4")
	s.expect(file(low, `{"lo":2,"hi":4,"position":"y"}`), "import -", exitRefused, "import into a cluster with 4")
	for _, bad := range []string{low, `{"lo":3,"hi":2,"position":"x"}`, `{"lo":2,"hi":5,"position":"x"}`, `{"lo":2,"hi":4,"position":""}`, `{"lo":2,"hi":4}`,
		`{"lo":2,"hi":4,"position":"x","token":1}`, `{"lo":2,"hi":4,"position":"` + strings.Repeat("x", 4097) + `"}`} {
		s.expect(file(low, bad), "import -", exitFailed, "line 4")
	}
	s.expect(strings.Replace(file(low), `"version":2`, `"version":1`, 1), "import -", exitFailed, "need version 2")
	s.expect("", "export k", exitNotFound, "")
	s.expect(file(low, `{"lo":2,"hi":4,"position":"x"}`), "import -", exitDone, "")
	s.expect("", "export k j", exitDone, `{"lo":0,"hi":128,"position":"x"}`)
	s.expect(`{"keelstate":"export","version":2}`+"\n"+state+job+`{"end":true}`, "import -", exitFailed, "put jobs first")
	s.expect(strings.Replace(file(), `"name":"j"`, `"name":"v"`, 1), "import -", exitRefused, "of kind value")
	s.expect("", "export k --no-jobs", exitDone, `"version":1}`+"\n"+state)
}

func TestExportFailsIfPositionsMove(t *testing.T) {
	t.Parallel()
	b := newBilling(t, 1)
	worker := b.acquire(keel.KeyGroups{}, "")
	b.consume(worker, 8)
	source, err := bulk.Cluster(t.Context(), b.client)
	b.check(err)
	var file strings.Builder
	ex := &bulk.Exporter{Source: source, Out: io.MultiWriter(&file, writerFunc(func(line []byte) (int, error) {
		if strings.HasPrefix(string(line), `{"state"`) {
			b.consume(worker, 9)
		}
		return len(line), nil
	}))}
	b.check(ex.Select(t.Context(), "k", ""))
	if err := ex.JSONLines(t.Context()); !errors.Is(err, keel.ErrConflict) || !strings.Contains(err.Error(), "stop its workers") || strings.Contains(file.String(), `"end"`) {
		t.Errorf("%v after %s", err, &file)
	}
}

func TestLikelyMistakesAreNamed(t *testing.T) {
	t.Parallel()
	b := newBilling(t, 1)
	b.do("state declare k e --kind event-timers")
	b.expect("", "timer set k e --key a --time 1900000000", exitDone, "for seconds, append 000")
	b.expect("", "state declare k e --feed", exitUsage, "give --kind")
}
