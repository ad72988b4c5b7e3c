package meta

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

func withSchema(name string, fields int) Declaration {
	list := make([]string, fields)
	for i := range list {
		list[i] = fmt.Sprintf(`{"name":"%0200d","type":"bool"}`, i)
	}
	return Declaration{Keyspace: "k", Name: name, Kind: "value", KeyType: "string", ValueType: "json",
		Schema: `{"format":1,"codec":"struct","messages":[[` + strings.Join(list, ",") + `]]}`}
}

func TestSchemasAndClientFunctionsNeedTheClusterVersion(t *testing.T) {
	for _, d := range []Declaration{withSchema("v", 1), {Keyspace: "k", Name: "r", Kind: "reducing", KeyType: "string", Function: "client"}} {
		_, _, _, err := DeclareTxn(founded(t).view(), d, nil)
		refusedWith(t, base.ErrPrecondition, "upgrade finalize", err)
	}
}

func TestSchemasAreBoundedTogether(t *testing.T) {
	w := newWorld(t, broadcast.Options{})
	txn, _, err := FoundTxn(w.view(), Founding{Spec: spec("n1", "n2", "n3"), Self: "n1", Cluster: "c1", FormatVersion: VersionStateModel, NowMs: 1000})
	w.do(txn, err)
	declare := func(name string, fields int) error {
		txn, _, _, err := DeclareTxn(w.quick(), withSchema(name, fields), nil)
		if err == nil {
			w.do(txn, nil)
		}
		return err
	}
	err = declare("small", 1)
	for i := 0; i < 40 && err == nil; i++ {
		err = declare(fmt.Sprint(i), 250)
	}
	refusedWith(t, base.ErrTooLarge, "drop unused states", err)
	refusedWith(t, base.ErrTooLarge, "drop unused states", declare("small", 260))
}
