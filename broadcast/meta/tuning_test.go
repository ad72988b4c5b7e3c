package meta

import (
	"strings"
	"testing"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

func TestSwitchesNeedTheClusterVersionAndSurviveADeclaration(t *testing.T) {
	w := newWorld(t, broadcast.Options{})
	txn, _, err := FoundTxn(w.view(), Founding{Spec: spec("n1"), Self: "n1", Cluster: "c1", FormatVersion: VersionStateModel, NowMs: 1000})
	w.do(txn, err)
	declare := func(fields int) {
		txn, _, _, err := DeclareTxn(w.view(), withSchema("v", fields), nil)
		w.do(txn, err)
	}
	declare(1)
	changes := map[string]string{"cache": "off", "memtable": "hash", "filter": "upper", "merge": "auto", "compression": "zstd"}
	_, _, err = TuneTxn(w.view(), "k", "v", changes)
	refusedWith(t, base.ErrPrecondition, "upgrade finalize", err)

	w.do(RaiseVersionTxn(w.view(), VersionTuning))
	txn, tuned, err := TuneTxn(w.view(), "k", "v", changes)
	w.do(txn, err)
	const stored = `"tuning":{"cache":"off","memtable":"hash","filter":"upper","compression":"zstd"}`
	if record := string(txn.Then[0].Value); !strings.Contains(record, stored) {
		t.Errorf("the record %s lacks %s", record, stored)
	}
	declare(2)
	if got := w.view().State("k", "v").Tuning; got != tuned.Tuning {
		t.Errorf("after a new declaration: %+v", got)
	}
}
