package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

func partitionCommands(t *testing.T) map[string]string {
	b := newBilling(t, 1)
	b.consume(b.acquire(keel.KeyGroups{}, ""), 8)
	return map[string]string{
		"keelctl job partitions": b.do("job partitions k billing -o json"),
		"keelctl job reset":      b.do("job reset k billing p\x1b --offset 1 --yes -o json"),
		"keelctl job forget":     b.do("job forget k billing p\x1b --yes -o json"),
	}
}

func TestPartitionsAreListedResetAndForgotten(t *testing.T) {
	t.Parallel()
	b := newBilling(t, 2)
	worker := b.acquire(keel.KeyGroups{}, "")
	b.check(worker.DeclarePartitions(t.Context(), map[string]keel.KeyGroups{"q": {Lo: 3, Hi: 9}}))
	_, err := worker.Batch().Record("q", 4).Watermark("q", time.Unix(60, 0)).Idle("q").Commit(t.Context())
	b.check(err)
	b.consume(worker, 16)
	rows := func() string { return strings.Join(strings.Fields(b.do("job partitions k billing"))[6:], " ") }
	b.expect("", "job forget k billing q", exitUsage, "fencing its workers needs --yes")
	b.expect("", "job forget k billing q r --yes", exitNotFound, `no partition "r"`)
	b.expect("", "job reset k billing q --yes", exitUsage, "offset")
	b.expect("", "job reset k billing q --offset -1 --yes", exitUsage, "offset")
	b.expect("", "job forget k billing q --dry-run -o jsonl", exitDone, `"offset":5`)
	b.check(worker.Flush(t.Context()))
	b.same(rows(), `"p\x1b" 16 - false 0 128 q 5 1970-01-01T00:01:00Z true 3 9`)

	b.do("job forget k billing q --yes", "job reset k billing p\x1b --offset 8 --yes")
	if err := worker.Flush(t.Context()); !errors.Is(err, keel.ErrFenced) {
		t.Errorf("the worker could store its offsets again: %v", err)
	}
	b.same(rows(), `"p\x1b" 8 - false 0 128`)
	b.consume(b.acquire(keel.KeyGroups{}, ""), 16)
	b.same(b.column("value", "scan k sums"), "3 3 3 3 3 3 3 3")
}
