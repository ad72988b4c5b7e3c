package main

import (
	"fmt"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// fixedValueTypes has the kinds that allow only one value type, which is thus their default.
var fixedValueTypes = map[keel.Kind]keel.Type{
	keel.KindBranched: keygroup.Bytes, keel.KindJob: keygroup.Bytes, keel.KindEventTimers: keygroup.Int64, keel.KindProcessingTimers: keygroup.Int64,
}

// hasOwnCommands names the commands for a kind that the data commands do not serve, and is nil for other kinds.
func hasOwnCommands(d keel.Declaration) error {
	var commands string
	switch d.Kind {
	case keel.KindBranched:
		return notByKey(d)
	case keel.KindJob:
		commands = "keelctl job show or fence"
	case keel.KindEventTimers, keel.KindProcessingTimers:
		commands = "keelctl timer list, due, set or delete"
	default:
		return nil
	}
	return keel.NewError(keel.ErrWrongKind, keel.OutcomeNotApplied, d.Keyspace+"/"+d.Name, fmt.Sprintf("it is of kind %s; use %s", d.Kind, commands))
}
