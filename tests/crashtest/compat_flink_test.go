package crashtest

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/tests/compat"
)

// The snapshots in a baseline's flink.zip, beside the data directory of the node that the job ran on.
// Each has the rounds 1 to 3, and was written with a parallelism of 2. The job wrote a fourth round afterwards.
const (
	recordedCheckpoint = "checkpoint"
	recordedNative     = "native-savepoint"
	recordedCanonical  = "canonical-savepoint" // without State V2
)

func TestFlinkCompatRecordedSnapshots(t *testing.T) {
	compat.EachWithJava(t, func(t *testing.T, b compat.Baseline) {
		o := singleNode(t, current, current, "rocks")
		o.unpack(b.Path("flink.zip"))
		o.start(0)
		j := newFlinkJob(o, currentJar)
		o.healthy()
		checkpoint := filepath.Join(o.root(), recordedCheckpoint)

		t.Log("the checkpoint, before the upgrade is finalized")
		j.start(checkpoint, 2)
		j.finish(3)
		o.do("cluster upgrade finalize --yes")

		t.Log("entries have kept their timestamps")
		j.start(checkpoint, 1, "compat.ttl=PT0.001S")
		j.expectLines("read", wantedState(j.operators, 3, true))
		j.do("cancel")

		for from, settings := range map[string][]string{recordedNative: nil, recordedCanonical: {withoutStateV2}} {
			t.Log(from)
			j.start(filepath.Join(o.root(), from), 3, settings...)
			j.expectState(3)
			j.write(4)
			j.finish(4)
		}

		t.Log("a job claims the checkpoint, continues, and discards it")
		before := o.marks()
		j.start(checkpoint, 3, "execution.state-recovery.claim-mode=CLAIM")
		j.expectState(3)
		j.write(4)
		j.checkpoint() // two are retained
		next := j.checkpoint()
		eventually(t, "the marks of the claimed checkpoint are released, and no others", func() error {
			now := o.marks()
			gone := slices.DeleteFunc(slices.Clone(before), func(id string) bool { return slices.Contains(now, id) })
			if len(gone) != 3*2 { // keyed operators and their subtasks
				return fmt.Errorf("of %q, these are gone: %q", before, gone)
			}
			return nil
		})
		j.do("cancel")
		o.do("shard compact 1")
		j.start(next, 1)
		j.write(5)
		j.finish(5)
	})
}

func (o operator) marks() []string { return o.items("mark list flink jobs", "id") }
