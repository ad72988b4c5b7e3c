package meta

import (
	"encoding/json"
	"reflect"
	"testing"
)

func sampleRescale(t testing.TB) (RescaleSpec, []byte) {
	spec := RescaleSpec{Token: "t", Automatic: true, Node: "n4", RaftAddr: "n4:1", Disk: "d4", WasDraining: true, Left: 1, Right: 2, At: 16,
		Birth: 1<<64 - 1, Epoch: 3, Attempt: 90, Next: 1, Moving: true, Reversed: true, Aborted: "why",
		Moves: []Move{{Shard: 1, From: "n1", To: "n2", LeaderOnly: true}, {Shard: 2, From: "n1", To: "n4", Bytes: 5}}}
	raw, err := json.Marshal(spec)
	if err != nil {
		t.Fatal(err)
	}
	return spec, raw
}

func TestGoldenRescaleSpec(t *testing.T) {
	want, raw := sampleRescale(t)
	stored := readGolden(t, "testdata/golden/v1/rescale-spec.json", raw)
	if got := rescaleOf(&Operation{Kind: OperationMerge, Spec: stored}); got == nil || !reflect.DeepEqual(got.RescaleSpec, want) {
		t.Errorf("%s was read as %+v", stored, got)
	}
}

func TestGoldenReplicationSpec(t *testing.T) {
	want := RescaleSpec{Reduce: true, Replication: 3, OldReplication: 1, Moves: []Move{{Shard: 1, To: "n2", Bytes: 5}, {Shard: 2, From: "n1"}}}
	raw, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	stored := readGolden(t, "testdata/golden/v1/rescale-spec-replication.json", raw)
	if got := rescaleOf(&Operation{Kind: OperationReplication, Spec: stored}); got == nil || !reflect.DeepEqual(got.RescaleSpec, want) {
		t.Errorf("%s was read as %+v", stored, got)
	}
}

func TestGoldenSuspendedMove(t *testing.T) {
	want := RescaleSpec{Node: "n4", Suspended: []Move{{Shard: 1, From: "n4", To: "n2", Bytes: 5}}}
	raw, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	stored := readGolden(t, "testdata/golden/v1/rescale-spec-suspended.json", raw)
	if got := rescaleOf(&Operation{Kind: OperationDrain, Spec: stored}); got == nil || !reflect.DeepEqual(got.RescaleSpec, want) || !got.Holds(1) {
		t.Errorf("%s was read as %+v", stored, got)
	}
}

func FuzzRescaleSpec(f *testing.F) {
	_, raw := sampleRescale(f)
	f.Add(raw)
	f.Add([]byte(`{"moving":true}`))
	f.Add([]byte(`{"replication":3,"old_replication":1,"reduce":true,"moves":[{"shard":1,"from":"","to":"n2"}],"moving":true}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if r := rescaleOf(&Operation{Kind: OperationMove, Spec: raw}); r != nil && r.Moving && !r.Holds(r.Moves[r.Next].Shard) {
			t.Errorf("%s does not hold the shard that it moves", raw)
		}
	})
}
