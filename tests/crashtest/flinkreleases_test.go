package crashtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func jarForFlink(release string) string {
	return "../../flink/backend/target/keelstate-flink-" + release + ".jar"
}

// snapshotsOn runs three rounds, and returns each kind of snapshot.
func (j *flinkJob) snapshotsOn(backend string, settings ...string) map[string]string {
	j.start("", 2, append(settings, withoutStateV2, "state.backend.type="+backend)...)
	j.write(1, 2, 3)
	defer j.do("cancel")
	return map[string]string{
		"canonical": j.savepoint("CANONICAL"), "native": j.savepoint("NATIVE"), "checkpoint": j.checkpoint(),
	}
}

// stateFrom restores a snapshot, reads all state, and takes a savepoint.
func (j *flinkJob) stateFrom(path, backend, valueType string) ([]string, error) {
	if err := j.tryStart(path, 1, withoutStateV2, "state.backend.type="+backend, "compat.type="+valueType); err != nil {
		return nil, err
	}
	lines, err := j.try("read")
	if err == nil {
		j.savepoint("CANONICAL")
		j.do("cancel")
	}
	return slices.Sorted(slices.Values(lines)), err
}

func TestFlinkJobMovesFromRelease1To2(t *testing.T) {
	o := nodeForFlink(t, current)
	old, next := flink1.job(o, jarForFlink("1.20")), flink2.job(o, currentJar)
	backends := []string{"keelstate", "rocksdb"}
	types := [][2]string{{"kryo", "kryo"}, {"kryo", "unused"}, {"pojo", "pojo"}, {"collection", "collection"}}
	if testing.Short() {
		backends, types = backends[:1], nil
	}
	for _, backend := range backends {
		snapshots := old.snapshotsOn(backend)
		for kind, path := range snapshots {
			t.Log(backend, kind)
			next.start(path, 3, withoutStateV2)
			next.expectState(3)
			next.write(4)
			next.finish(4)
		}
		t.Log("entries have kept their timestamps")
		next.start(snapshots["canonical"], 1, withoutStateV2, "compat.ttl=PT0.001S")
		next.expectLines("read", wantedState(next.operators, 3, true))
		next.do("cancel")
	}
	for _, pair := range types {
		written, read := "compat.type="+pair[0], pair[1]
		reference := old.snapshotsOn("rocksdb", written)
		for kind, path := range old.snapshotsOn("keelstate", written) {
			want, refusal := next.stateFrom(reference[kind], "rocksdb", read)
			got, err := next.stateFrom(path, "keelstate", read)
			t.Logf("%s, %s: RocksDB restores it: %t, Keelstate: %t", pair, kind, refusal == nil, err == nil)
			if (err == nil) != (refusal == nil) || !slices.Equal(got, want) || read == "pojo" && err != nil {
				t.Errorf("%s, %s: got %q, %v\nRocksDB has %q, %v", pair, kind, got, err, want, refusal)
			}
		}
	}
}

func TestFlinkWrongJarNamesTheRightOne(t *testing.T) {
	o := nodeForFlink(t, current)
	cases := []struct {
		flink       flinkRuntime
		jars, right string
	}{
		{flink1, currentJar, "1.20"},
		{flink2, jarForFlink("1.20") + ":" + currentJar, "2.2"},
		{flink2, currentJar + ":" + jarForFlink("1.20"), "2.2"},
		{flink1, jarForFlink("2.1"), "1.20"},
		{flink2, jarForFlink("2.1"), "2.2"},
	}
	if testing.Short() {
		cases = cases[:2]
	}
	for _, c := range cases {
		j := c.flink.job(o, c.jars)
		err := j.tryStart("", 1, withoutStateV2)
		if want := "have only keelstate-flink-" + c.right + ".jar"; !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", c.jars, err, want)
		}
		j.process.Kill()
	}
}
