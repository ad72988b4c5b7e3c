//go:build linux

package nemesis

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/keelstate/keelstate/jepsen/host"
)

// The kinds of operator mistakes with a data directory (docs/data-directories.md).
const (
	KindOldCopy      Kind = "old-copy"
	KindClone        Kind = "clone"
	KindTruncatedLog Kind = "truncated-log"
)

const (
	// noticeLimit is how long a starting node may take to notice the mistake.
	noticeLimit = time.Minute
	// recoverLimit is how long the documented recovery may take.
	recoverLimit = 2 * time.Minute
	// voteWindow is how long a write that needs a forbidden vote is tried.
	voteWindow = 3 * time.Second
)

func directoryFaults(e *Env) []*fault {
	lacks := e.needs(victimNodes)
	return []*fault{
		{name: "old-copy", kind: KindOldCopy, alone: true, inject: e.onHealthyVictim(e.oldCopy), lacks: lacks},
		{name: "clone", kind: KindClone, alone: true, inject: e.onHealthyVictim(e.clone), lacks: lacks},
		{name: "truncated-log", kind: KindTruncatedLog, alone: true, inject: e.onHealthyVictim(e.truncatedLog),
			lacks: lacks},
	}
}

// onHealthyVictim waits until the cluster is healthy. Only then has every node
// recorded every other's start, which the guarantees depend on.
func (e *Env) onHealthyVictim(inject func(context.Context, *rand.Rand, *host.Node) (*Injection, error)) func(context.Context, *rand.Rand) (*Injection, error) {
	return func(ctx context.Context, rnd *rand.Rand) (*Injection, error) {
		nodes, err := e.victim(rnd)
		if err != nil {
			return nil, err
		}
		if err := e.Fleet.WaitHealthy(ctx); err != nil {
			return nil, errors.Join(ErrNotNow, err)
		}
		return inject(ctx, rnd, nodes[0])
	}
}

// mistake is an injection whose first heal runs try and then recovers the node. try
// returns the guarantee that the product broke, if any.
func (e *Env) mistake(n *host.Node, description string, try func(context.Context) (violation string, err error)) *Injection {
	in := newInjection([]string{n.ID}, description, nil)
	var tried bool
	var err error
	in.Heal = func(ctx context.Context) error {
		if !tried {
			tried = true
			if in.Violation, err = try(ctx); in.Violation == "" {
				err = errors.Join(err, e.recoverNode(ctx, n, in))
			}
		}
		return err
	}
	return in
}

// recoverNode acts as the operator until the cluster is healthy: it starts nodes that
// are down, and lets n rejoin if its directory was refused.
func (e *Env) recoverNode(ctx context.Context, n *host.Node, in *Injection) error {
	var err error
	healthy := within(ctx, recoverLimit, func() bool {
		if n.Refused() {
			if _, err = e.Fleet.Ctl(ctx, "node", "rejoin", n.ID, "--yes", "--timeout", "10s"); err == nil {
				in.add(n.ID + " was refused and allowed to rejoin")
			}
		}
		if err = e.upAll(); err == nil {
			_, err = e.Fleet.Ctl(ctx, "cluster", "status", "--exit-when-healthy", "--wait", "3s", "--timeout", "10s")
		}
		return err == nil
	})
	if !healthy {
		return fmt.Errorf("%s has not recovered within %s: %w", n.ID, recoverLimit, err)
	}
	return nil
}

// within reports whether a condition comes true in time.
func within(ctx context.Context, limit time.Duration, condition func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !condition() {
		if !pauseFor(ctx, 50*time.Millisecond) {
			return false
		}
	}
	return true
}

// awaitRefusal returns a violation unless a node that was just started refuses its
// directory.
func awaitRefusal(ctx context.Context, n *host.Node, directory string) string {
	if !within(ctx, noticeLimit, func() bool { return !n.Running() }) {
		return fmt.Sprintf("%s still runs on %s after %s", n.ID, directory, noticeLimit)
	}
	if code, _ := n.Ended(); !n.Refused() {
		return fmt.Sprintf("%s exited with code %d on %s, which is not the documented refusal", n.ID, code, directory)
	}
	return ""
}

// oldCopy copies a directory and restarts its node, so that the peers see something
// newer. The heal puts the copy back.
func (e *Env) oldCopy(ctx context.Context, rnd *rand.Rand, n *host.Node) (*Injection, error) {
	release, state := e.holdDown([]*host.Node{n}), "running"
	var err error
	if rnd.IntN(2) == 0 {
		state = "stopped"
		_, err = e.stop(ctx, n)
	}
	if err := errors.Join(err, n.SaveCopy(), n.Kill(), release()); err != nil {
		return nil, err
	}
	if err := e.Fleet.WaitHealthy(ctx); err != nil {
		return nil, errors.Join(ErrNotNow, err)
	}
	return e.mistake(n, fmt.Sprintf("%s is copied while %s, and later started on that copy", n.ID, state), func(ctx context.Context) (string, error) {
		release := e.holdDown([]*host.Node{n})
		if err := errors.Join(n.Kill(), n.RestoreCopy(), release()); err != nil {
			return "", err
		}
		return awaitRefusal(ctx, n, "an old copy"), nil
	}), nil
}

// clone starts an image of a running node beside it.
func (e *Env) clone(_ context.Context, _ *rand.Rand, n *host.Node) (*Injection, error) {
	if err := n.SaveCopy(); err != nil {
		return nil, err
	}
	clone, err := n.StartClone()
	if err != nil {
		return nil, err
	}
	return e.mistake(n, "a clone of "+n.ID+" is started beside it", func(ctx context.Context) (string, error) {
		violation := awaitRefusal(ctx, clone, "a clone")
		if n.Refused() {
			violation = "a clone evicted the original " + n.ID
		}
		return violation, clone.Kill()
	}), nil
}

// truncatedLog cuts the Raft log after an orderly stop, when any cut must be detected.
func (e *Env) truncatedLog(ctx context.Context, rnd *rand.Rand, n *host.Node) (*Injection, error) {
	release := e.holdDown([]*host.Node{n})
	deaths := len(n.Deaths())
	if orderly, err := e.stop(ctx, n); !orderly || len(n.Deaths()) > deaths {
		return nil, errors.Join(fmt.Errorf("%s did not stop in order: %w", n.ID, ErrNotNow), err, release())
	}
	lost, err := cutLog(rnd, n.Disk.DataDir())
	if err != nil {
		return nil, errors.Join(err, release())
	}
	// With one of two peers down, any commit needs the vote of n. In a larger cluster
	// that depends on where the replicas are.
	var absent []*host.Node
	for _, peer := range e.all(rnd) {
		if peer != n && len(e.Fleet.Nodes) == 3 {
			absent = []*host.Node{peer}
		}
	}
	return e.mistake(n, fmt.Sprintf("%s is stopped and loses the last %d bytes of its Raft log", n.ID, lost), func(ctx context.Context) (violation string, err error) {
		releasePeers := e.holdDown(absent)
		for _, peer := range absent {
			err = errors.Join(err, peer.Kill())
		}
		switch err = errors.Join(err, release()); {
		case err != nil:
		case !within(ctx, noticeLimit, func() bool { return n.Said("the raft log cannot be trusted") }):
			violation = fmt.Sprintf("%s has not noticed its truncated log after %s", n.ID, noticeLimit)
		case len(absent) > 0 && e.commitMetadata(ctx, voteWindow) == nil:
			violation = fmt.Sprintf("%s formed a quorum with a truncated log while %s was down", n.ID, absent[0].ID)
		}
		return violation, errors.Join(err, releasePeers())
	}), nil
}

// cutLog truncates the newest segment by one byte, a few records or a large part, and
// returns how many bytes of records are lost.
func cutLog(rnd *rand.Rand, dataDir string) (int, error) {
	segments, err := fs.Glob(os.DirFS(dataDir), "raftlog/*.rlog")
	if err != nil || len(segments) == 0 {
		return 0, errors.Join(fmt.Errorf("%s has no Raft log", dataDir), err)
	}
	newest := filepath.Join(dataDir, segments[len(segments)-1])
	raw, err := os.ReadFile(newest)
	used := len(bytes.TrimRight(raw, "\x00"))
	if err != nil || used == 0 {
		return 0, errors.Join(fmt.Errorf("%s has no records", newest), err)
	}
	lost := 1 + rnd.IntN([]int{1, min(used, 4096), used}[rnd.IntN(3)])
	return lost, os.Truncate(newest, int64(used-lost))
}
