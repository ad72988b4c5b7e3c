package ancestry

import (
	"fmt"
	"math"
	"slices"

	"github.com/keelstate/keelstate/internal/base"
)

const (
	// keptBoots is the length of a history once all peers have accepted it.
	keptBoots = 4
	// maxBoots bounds a history that some peer has not accepted.
	maxBoots = 512
)

// Unknown stands for a counter of a boot whose record was lost. It is at least what
// any peer has seen.
const Unknown uint64 = math.MaxUint64

// Boot is one run of a process on a data directory.
type Boot struct {
	Number uint64 `json:"number"`
	// ID is random, so two copies of a directory differ from their next start on.
	ID string `json:"id"`
	// Tick grows while the process runs, so a disk image falls behind its original.
	Tick uint64 `json:"tick"`
	// LogSequence is the last durable record of the Raft log at that tick.
	LogSequence uint64 `json:"logSequence"`
}

// History is the recent boots of a data directory, oldest first. The zero value is
// "never seen".
type History struct {
	// Epoch is raised by an operator's command. A higher epoch replaces a lower one.
	Epoch uint64 `json:"epoch,omitempty"`
	Boots []Boot `json:"boots,omitempty"`
}

// Head is the newest boot, or the zero Boot.
func (h History) Head() Boot {
	if len(h.Boots) == 0 {
		return Boot{}
	}
	return h.Boots[len(h.Boots)-1]
}

// Extends reports whether h is of a directory that has been through all of seen.
func (h History) Extends(seen History) bool {
	if h.Epoch != seen.Epoch {
		return h.Epoch > seen.Epoch
	}
	want := seen.Head()
	if len(seen.Boots) == 0 || len(h.Boots) > 0 && want.Number < h.Boots[0].Number {
		return true // a first history is trusted; for dropped boots see AN3
	}
	return slices.ContainsFunc(h.Boots, func(b Boot) bool {
		return b.Number == want.Number && b.ID == want.ID && b.Tick >= want.Tick && b.LogSequence >= want.LogSequence
	})
}

// Started returns h with a new boot. A full history loses a boot from its middle: a
// peer that is away remembers one of the oldest, the others one of the newest.
func (h History) Started(id string, logSequence uint64) History {
	boots := slices.Clone(h.Boots)
	if len(boots) >= maxBoots {
		boots = slices.Delete(boots, maxBoots/2, maxBoots/2+1)
	}
	h.Boots = append(boots, Boot{Number: h.Head().Number + 1, ID: id, LogSequence: logSequence})
	return h
}

// At returns h with other counters in its newest boot.
func (h History) At(tick, logSequence uint64) History {
	if last := len(h.Boots) - 1; last >= 0 {
		h.Boots = slices.Clone(h.Boots)
		h.Boots[last].Tick, h.Boots[last].LogSequence = tick, logSequence
	}
	return h
}

// Trimmed returns h without its oldest boots. Call it only when every peer has
// accepted the newest (AN3).
func (h History) Trimmed() History {
	h.Boots = h.Boots[max(len(h.Boots)-keptBoots, 0):]
	return h
}

// Validate checks a history that was read from a file or the network.
func (h History) Validate() error {
	if len(h.Boots) > maxBoots {
		return fmt.Errorf("a history of %d boots: %w", len(h.Boots), base.ErrCorrupt)
	}
	var previous uint64
	for _, b := range h.Boots {
		if b.Number <= previous || b.ID == "" {
			return fmt.Errorf("boot %d of a history is out of order or has no id: %w", b.Number, base.ErrCorrupt)
		}
		previous = b.Number
	}
	return nil
}
