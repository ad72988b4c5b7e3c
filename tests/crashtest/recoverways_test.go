package crashtest

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/grpc"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/tests/rescaler"
)

func init() {
	maps.Copy(ways, map[string]func(*run){
		"cluster.recover.held":                   losingTwo(repeated),
		"raftlog.term.after-store@recover":       losingTwo(repeated), // the takeover's first durable write
		"cluster.recover.appended":               losingTwo(resumes),
		"cluster.recover.committed":              losingTwo(resumes),
		"cluster.recover.log-applied":            losingTwo(resumes),
		"cluster.restore.before-publish@recover": losingTwo(resumes),
		"cluster.restore.published@recover":      losingTwo(resumes),
		"cluster.leftover.before-remove@recover": losingTwo(resumes),
		"cluster.recover.before-renew":           losingOne,
		"cluster.recover.renewed":                losingOne,
	})
}

// Whether the operator has to repeat the command after the crash.
const repeated, resumes = true, false

// losingTwo crashes the only survivor, which takes over the system group and rebuilds every shard.
func losingTwo(repeat bool) func(*run) {
	return func(c *run) {
		c.loaded()
		order := c.r.Perm(len(c.n))
		survivor, lost := order[0], order[1:]
		// With two nodes left, the survivor has all that is acknowledged, and all before it.
		c.kill(lost[0])
		c.serves(c.s.probe)
		eventually(c.t, "the system group commits", func() error { return c.openAndClose(c.t.Context()) })
		c.kill(lost[1])
		l := c.l
		c.l = nil
		l.end()
		if c.r.IntN(2) == 0 { // its newest writes are then only in its log
			c.kill(survivor)
			c.start(survivor)
		}
		c.recoverFrom(lost, repeat)
		l.judge()
		eventually(c.t, "the former shards' files are deleted", func() error {
			if left, _ := filepath.Glob(filepath.Join(c.n[survivor].Dir, "groups", "[12]")); len(left) > 0 {
				return fmt.Errorf("%v", left)
			}
			return nil
		})
		c.addAgain(lost)
	}
}

// losingOne crashes the leaders of shards that keep their majority, under load.
func losingOne(c *run) {
	c.loaded()
	lost := []int{c.any()}
	c.kill(lost[0])
	c.serves(c.s.probe)
	c.recoverFrom(lost, resumes)
	c.addAgain(lost)
}

// recoverFrom arms the survivors and runs one recovery to its end. It leaves a client of the
// new incarnation.
func (c *run) recoverFrom(lost []int, repeat bool) {
	c.t.Helper()
	var survivors []int
	c.endpoints = nil
	for i, n := range c.n {
		if !slices.Contains(lost, i) {
			survivors, c.endpoints = append(survivors, i), append(c.endpoints, n.GRPC)
		}
	}
	command := func(ctx context.Context, flags ...string) error {
		_, err := c.fleet.CtlAt(ctx, c.endpoints, append([]string{"cluster", "recover", "--lost", strings.Join(c.ids(lost), ",")}, flags...)...)
		return err
	}
	eventually(c.t, "there is a plan", func() error { return command(c.t.Context(), "--dry-run") })
	c.arm(0, survivors...)
	started := false
	c.crash(func(ctx context.Context) (err error) {
		if !started {
			err = command(ctx, "--yes", "--no-wait")
			started = err == nil
		}
		return err
	})
	if repeat {
		eventually(c.t, "the command is repeated", func() error { return command(c.t.Context(), "--yes", "--no-wait") })
	}
	c.awaitOneRecovery(survivors[0])
	c.s = declare(c.t, c.client())
}

// awaitOneRecovery waits until a recovery is done, which must be the only one.
func (c *run) awaitOneRecovery(via int) {
	c.t.Helper()
	eventually(c.t, "the recovery is done", func() error {
		return rescaler.AskAt(c.t.Context(), c.n[via].GRPC, func(ctx context.Context, conn *grpc.ClientConn) error {
			list, err := pb.NewAdminClient(conn).ListOperations(ctx, &pb.ListOperationsRequest{})
			if err != nil {
				return err
			}
			if ops := slices.DeleteFunc(list.Operations, func(op *pb.Operation) bool { return op.Kind != "recover" }); len(ops) != 1 || ops[0].Phase != "done" {
				return fmt.Errorf("the recoveries are %v", ops)
			}
			return nil
		})
	})
}

// addAgain brings lost nodes back on empty directories.
func (c *run) addAgain(lost []int) {
	c.t.Helper()
	do := func(args ...string) {
		eventually(c.t, strings.Join(args, " ")+" succeeds", func() error {
			_, err := c.ctl(args...)
			return err
		})
	}
	for _, i := range lost {
		noError(c.t, c.n[i].Wipe())
		c.start(i)
		do("node", "add", c.n[i].Member())
	}
	do("cluster", "rebalance")
	c.endpoints = c.fleet.Endpoints()
}
