package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

func TestLostQuorumIsNamedAndInitIsNotAdvised(t *testing.T) {
	c := cluster.New(t, cluster.Options{Nodes: 3})
	for i := 1; i < 3; i++ {
		c.Stop(i)
		c.Nodes().Wipe(i)
		c.Start(i)
	}
	endpoints := strings.Join(c.Endpoints(), ",")
	for _, line := range []string{"checkpoint list", "node replace n2 --yes"} {
		c.Nodes().Eventually(line+" names the recovery", func() error {
			code, _, stderr := keelctl(endpoints, append(strings.Fields(line), "--timeout", "1s")...)
			if code != exitUnavailable || !strings.Contains(stderr, "keelctl cluster recover --lost n2,n3 --dry-run") || strings.Contains(stderr, "cluster init") {
				return fmt.Errorf("exit %d: %s", code, stderr)
			}
			return nil
		})
	}
}

func TestStoppedEndpointPointsToTheOthers(t *testing.T) {
	t.Parallel()
	const stopped = "127.0.0.1:1"
	for timeout := 250 * time.Millisecond; ; timeout *= 4 { // a busy machine may not dial in time
		code, _, stderr := keelctl(stopped, "scan", "k", "s", "--timeout", timeout.String())
		if code == exitUnavailable && strings.Contains(stderr, stopped) && strings.Contains(stderr, "--endpoints") {
			return
		}
		if timeout > 10*time.Second {
			t.Fatalf("exit %d: %s", code, stderr)
		}
	}
}
