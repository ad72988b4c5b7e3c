//go:build linux

package nemesis

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/jepsen/host"
)

func TestFaultsSayHowManyNodesTheyNeed(t *testing.T) {
	least := map[string]int{
		"kill-one": 1, "transfer": 2, "bit-flip": 3, "old-copy": 3, "clone": 3, "truncated-log": 3,
	}
	for nodes := 1; nodes <= 3; nodes++ {
		env := NewEnv(fakeFleet(t, host.Options{Net: host.NetLoopback, Nodes: nodes, Disk: host.DiskPlain}), 1)
		for name, needed := range least {
			want := ""
			if nodes < needed {
				want = fmt.Sprintf("%s: it needs at least %d nodes (--nodes)", name, needed)
			}
			faults, missing := CatalogueOf(env, []string{name})
			if len(faults)+len(missing) != 1 || strings.Join(missing, "") != want {
				t.Errorf("with %d nodes, %s gives %d faults, and missing are %q", nodes, name, len(faults), missing)
			}
		}
	}
}
