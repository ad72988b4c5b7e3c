package meta

import (
	"encoding/json"
	"testing"
)

// Earlier nodes refuse a record with a field that they do not know.
func TestTokensOfCheckpointsAndRollbacksNeedVersion5(t *testing.T) {
	for version, want := range map[int]string{Version5 - 1: "", Version5: "token"} {
		w := placed(t)
		w.do(RaiseVersionTxn(w.view(), version))
		spec := CheckpointSpec{TimeoutMs: 1, Uploaders: uploaders(w.view()), Token: "token"}
		txn, c, err := StartCheckpointTxn(w.view(), 1, spec)
		w.do(txn, err)
		w.upload(c, []string{"file"}, nil)
		w.complete(c, 9)
		txn, op, err := StartRollbackTxn(w.view(), 2, RollbackStart{Checkpoint: c.Number, TimeoutMs: 1, Token: "token"})
		w.do(txn, err)
		if c, r := w.view().Checkpoint(c.Number), w.view().Rollback(op.ID); c.Token != want || r.Token != want {
			t.Errorf("version %d stores the tokens %q and %q", version, c.Token, r.Token)
		}
	}
}

func TestGoldenRollbackSpecWithAToken(t *testing.T) {
	want := RollbackSpec{Checkpoint: 14, MetadataSHA256: sumOf("metadata"), Incarnation: 3, TimeoutMs: 1, Token: "t"}
	raw, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	var got RollbackSpec
	stored := readGolden(t, "testdata/golden/v1/rollback-spec-token.json", raw)
	if err := json.Unmarshal(stored, &got); err != nil || got != want {
		t.Errorf("%s was read as %+v: %v", stored, got, err)
	}
}
