//go:build compat

package crashtest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/tests/compat"
)

// builtJar returns the backend's jar that build/baseline.sh has built from a baseline.
func builtJar(b compat.Baseline) string {
	return "../../.deps/baseline-" + b.Commit + "/bin/keelstate-flink.jar"
}

// This is TestRecordBaseline for the files of the Java client and the Flink backend.
func TestRecordBaselineJava(t *testing.T) {
	compat.EachWithJava(t, func(t *testing.T, b compat.Baseline) {
		b.Check(t, "flink-settings.txt", settingFacts(t, builtJar(b)))
		if compat.Recording() {
			copyPublicClasses(t, b.Path("java-api.jar"), builtJar(b))
			recordFlinkFixture(t, b)
		}
	})
}

func recordFlinkFixture(t *testing.T, b compat.Baseline) {
	o := nodeForFlink(t, built(b))
	j, made := newFlinkJob(o, builtJar(b)), map[string]string{}
	j.start("", 2, withoutStateV2)
	j.write(1, 2, 3)
	made[recordedCanonical] = j.savepoint("CANONICAL")
	j.finish(3)

	// The checkpoint's marks have a history: another job's checkpoint, a rescale and a split.
	j.start("", 1)
	j.write(1)
	first := j.checkpoint()
	j.do("cancel")
	j.start(first, 2)
	j.write(2)
	j.checkpoint()
	o.do("shard split 1 --yes")
	o.do("shard snapshot 2")
	j.write(3)
	made[recordedNative] = j.savepoint("NATIVE")
	made[recordedCheckpoint] = j.checkpoint()
	j.write(4)
	j.checkpoint()
	j.expectState(4)
	o.kill(0) // with open branches
	j.process.Kill()

	for name, dir := range made {
		noError(t, os.Rename(dir, filepath.Join(o.root(), name)))
	}
	noError(t, os.RemoveAll(filepath.Join(o.root(), "flink")))
	o.pack(b.Path("flink.zip"))
}

// The job runs on while its node is upgraded, and this tree's jar takes over at the end.
func TestFlinkCompatOldJarWithNewNode(t *testing.T) {
	compat.EachWithJava(t, func(t *testing.T, b compat.Baseline) {
		o := nodeForFlink(t, built(b))
		old := newFlinkJob(o, builtJar(b))
		old.start("", 2)
		old.write(1)
		early := old.checkpoint()
		old.write(2)
		o.tools = current
		o.restartAs(0, current)
		o.do("cluster upgrade finalize --yes")
		o.do("shard split 1 --yes")
		old.write(3)
		late, savepoint := old.checkpoint(), old.savepoint("NATIVE")
		old.finish(3)

		for from, rounds := range map[string]int{early: 1, late: 3, savepoint: 3} {
			old.start(from, 3)
			old.write(rounds + 1)
			old.finish(rounds + 1)
		}
		j := newFlinkJob(o, currentJar)
		j.start(late, 1)
		j.finish(3)
	})
}

// Until the cluster version rises, the way back to the released jar stays open too.
func TestFlinkCompatNewJarWithOldNode(t *testing.T) {
	compat.EachWithJava(t, func(t *testing.T, b compat.Baseline) {
		o := nodeForFlink(t, built(b))
		j := newFlinkJob(o, currentJar)
		j.start("", 2)
		j.write(1, 2)
		first := j.checkpoint()
		j.finish(2)
		o.do("shard split 1 --yes")
		j.start(first, 3)
		j.expectState(2)
		j.write(3)
		o.kill(0)
		o.start(0)
		o.healthy()
		snapshots := []string{j.checkpoint(), j.savepoint("NATIVE")}
		j.finish(3)
		eventually(t, "each of the two jobs has said once what it lacks", func() error {
			log, err := os.ReadFile(j.log)
			if n := strings.Count(string(log), "takes no resume points"); n != 2 {
				return errors.Join(err, fmt.Errorf("the log has it %d times", n))
			}
			return nil
		})

		for _, job := range []*flinkJob{j, newFlinkJob(o, builtJar(b))} {
			for _, from := range snapshots {
				job.start(from, 1)
				job.write(4)
				job.finish(4)
			}
		}
	})
}

// The released jar would take the stubs of long keys for rows.
func TestFlinkCompatOldJarRefusesLongKeys(t *testing.T) {
	compat.EachWithJava(t, func(t *testing.T, b compat.Baseline) {
		const longKeys = "compat.key-padding=40000"
		o := nodeForFlink(t, built(b))
		j := newFlinkJob(o, currentJar)
		j.start("", 2, longKeys)
		j.write(1, 2)
		checkpoint := j.checkpoint()
		j.do("cancel")

		err := newFlinkJob(o, builtJar(b)).tryStart(checkpoint, 2, longKeys)
		if err == nil || !strings.Contains(err.Error(), "has version 2 of Keelstate's format") {
			t.Errorf("the old jar answered: %v", err)
		}
		j.start(checkpoint, 3, longKeys)
		j.finish(2)
	})
}
