package system

import (
	"strings"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
)

func TestChoiceOfVoters(t *testing.T) {
	// A seat is its zone, then V if it votes, S if it is silent and D if it is draining.
	for name, c := range map[string]struct {
		seats string
		count int
		want  string
	}{
		"an add changes nothing":        {"a aV aV bV bV cV", 5, "-VVVVV"},
		"nor in the smallest zone":      {"c aV aV bV bV cV", 5, "-VVVVV"},
		"a new zone is promoted first":  {"aV aV aV bV bV c", 5, "VVVVVV"},
		"then the fullest zone yields":  {"aV aV aV bV bV cV", 5, "VV-VVV"},
		"a silent voter keeps its seat": {"aVS aV aV aV aV a", 5, "VVVVV-"},
		"a silent learner gets none":    {"aVD aV aV aV aV aS a", 5, "VVVVV-V"},
		"no fourth beside a silent one": {"aV aV aVS a", 4, "VVV-"},
		"but a fourth and fifth":        {"aV aV aVS a a", 5, "VVVVV"},
		"a drain waits for a third":     {"aVD aV aV aS", 3, "VVV-"},
		"no fourth in a used zone":      {"aV bV cV a", 4, "VVV-"},
		"and such a fourth yields":      {"aV bV cV aV", 4, "VVV-"},
		"three of five in one zone":     {"aV bV cV aV aV", 5, "VVV--"},
		"two more in two zones":         {"aV bV cV a b", 5, "VVVVV"},
		"unless one of them is silent":  {"aV bV cV a bS", 5, "VVV--"},
		"two zones cannot be helped":    {"aV aV bV b", 4, "VVVV"},
		"unless the node is lost":       {"aVDS aV aV aS", 3, "-VV-"},
	} {
		var seats []seat
		for i, s := range strings.Fields(c.seats) {
			seats = append(seats, seat{node: base.NodeID(rune('a' + i)), zone: s[:1], votes: strings.Contains(s, "V"),
				silent: strings.Contains(s, "S"), draining: strings.Contains(s, "D")})
		}
		got := chooseVoters(seats, c.count)
		for i, s := range seats {
			if got[s.node] != (c.want[i] == 'V') {
				t.Errorf("%s: seat %d votes: %v", name, i, got[s.node])
			}
		}
	}
}
