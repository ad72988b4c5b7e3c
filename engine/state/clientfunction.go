package state

import (
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// ClientFunction is the function of a state whose clients compute the accumulator and
// store it with OpValuePut. The state's value type is that of the accumulator.
const ClientFunction = "client"

func clientFunction(t keygroup.Type) *Function {
	return &Function{accumulator: clientAccumulator{t}, text: ClientFunction, resultType: t}
}

// clientAccumulator is a value that shards store and return, but cannot fold.
type clientAccumulator struct{ t keygroup.Type }

func (clientAccumulator) fold([]byte, [][]byte) ([]byte, error) { return nil, refuseServerFold() }
func (clientAccumulator) combine(_, _ []byte) ([]byte, error)   { return nil, refuseServerFold() }
func (clientAccumulator) checkElement([]byte) error             { return refuseServerFold() }
func (clientAccumulator) result(acc []byte) ([]byte, error)     { return acc, nil }
func (c clientAccumulator) verify(acc []byte) error             { return verifyElement(ClientFunction, c.t, acc) }

func refuseServerFold() error {
	return refuse(fmt.Errorf("%w: the function of this state runs in the client", base.ErrWrongKind), "op",
		"add and merge through keel.DeclareReducingFunc or keel.DeclareAggregatingFunc, or put the accumulator with a version precondition")
}

// checkOp refuses an operation that the state does not have.
func checkOp(d *Declaration, op Op) error {
	inClient := d.Function == ClientFunction
	switch {
	case inClient && (op == OpAdd || op == OpMergeNamespaces || op == OpMergeAccumulator):
		return refuseServerFold()
	case op.fits(d.Kind), inClient && op == OpValuePut:
		return nil
	}
	return refuse(fmt.Errorf("%w: operation %d on a state of kind %s", base.ErrWrongKind, op, d.Kind), "op", "")
}

// replaceAccumulator stores a client's accumulator with the timestamp of an add.
func replaceAccumulator(tx *engine.Txn, d *Declaration, cell, acc []byte, st Stamp) error {
	from, _, err := getAccumulator(tx, d, cell, st.ClockMs)
	if err != nil {
		return err
	}
	return putAccumulator(tx, d, cell, foldedHeader(header(d, st, 0), from), acc)
}
