package bulk

import (
	"fmt"
	"slices"

	keel "github.com/keelstate/keelstate/client"
)

// A branched state has no single content that a file could hold.

const branchedRemedy = "to copy it, restore a savepoint of the cluster; keelctl mark list shows its marks"

func refuseBranched(name string) error {
	return keel.NewError(keel.ErrWrongKind, keel.OutcomeNotApplied, name,
		"a branched state holds many versions, so it can be neither exported nor imported; "+branchedRemedy)
}

// omitBranched moves the branched states from the selection to Omitted.
func (ex *Exporter) omitBranched() {
	ex.Omitted = nil
	ex.keyed = slices.DeleteFunc(ex.keyed, func(d keel.Declaration) bool {
		if d.Kind == keel.KindBranched {
			ex.Omitted = append(ex.Omitted, d.Keyspace+"/"+d.Name)
		}
		return d.Kind == keel.KindBranched
	})
}

// Notes says what Select has left out.
func (ex *Exporter) Notes() (notes []string) {
	for _, name := range ex.Omitted {
		notes = append(notes, fmt.Sprintf("%s is left out, because a branched state cannot be exported; %s", name, branchedRemedy))
	}
	if len(ex.jobs) > 0 && len(ex.keyed) == 0 {
		notes = append(notes, "the export has a job's positions without the states that they describe; import it only after those")
	}
	return notes
}
