package main

import (
	"strings"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

func TestOffsetsOfAConsumerAreShownExportedResetAndForgotten(t *testing.T) {
	t.Parallel()
	b := newBilling(t, 2)
	job, err := keel.DeclareJob(t.Context(), b.client.Keyspace("k", keel.String.Type()), "billing")
	b.check(err)
	span := func(groups keel.KeyGroups, offset uint64) keel.Span {
		return keel.Span{Source: "id", Epoch: 3,
			Partition: keel.Partition{KeyGroups: groups, Offset: offset, Watermark: time.Unix(60, 0)}}
	}
	b.check(job.ReplaceSpans(t.Context(), "t-0",
		span(keel.KeyGroups{Hi: 64}, 9), span(keel.KeyGroups{Lo: 64, Hi: 128}, 7)))
	b.check(job.ReplaceSpans(t.Context(), "t-1", span(keel.KeyGroups{}, 3)))
	b.same(b.column("offset", "job partitions k billing"), "7 3")
	b.same(b.column("offset", "job partitions k billing --key-groups 0:64"), "9 3")
	b.expect("", "job show k billing -o jsonl", exitDone, `"offsets":{"t-0":7}`)
	b.expect("", "job fence k billing", exitRefused, "stop the workers")

	file := b.do("export k")
	b.golden("../v3/export.jsonl", file)
	for range 2 {
		b.expect(file, "import - copy", exitDone, "")
	}
	b.same(b.do("export copy"), strings.ReplaceAll(file, `"keyspace":"k"`, `"keyspace":"copy"`))
	b.expect(strings.Replace(file, `"billing"`, `"staging"`, 1), "import - renamed", exitDone, "")
	b.same(b.column("offset", "job partitions renamed staging"), "7 3")
	b.expect(strings.Replace(file, `"lo":64`, `"lo":65`, 1), "import - gap", exitFailed, "line 2")
	b.expect(strings.ReplaceAll(file, "128", "256"), "import - more", exitRefused, "differ among the 256")

	marks := b.column("watermark", "job partitions k billing")
	b.do("job reset k billing t-0 --offset 10 --yes")
	b.same(b.column("watermark", "job partitions k billing"), marks)
	b.do("job reset k billing t-0 --offset 2 --yes", "job forget k billing t-1 --yes")
	b.same(b.column("offset", "job partitions k billing --key-groups 64:128"), "2")
	b.expect(file, "import -", exitRefused, "it has run here")
}
