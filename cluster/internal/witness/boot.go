package witness

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/ancestry"
	"github.com/keelstate/keelstate/cluster/internal/lostlog"
	"github.com/keelstate/keelstate/cluster/raftlog"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
)

// The boot history of this node's own directory, from its start to its stop.

const (
	// ProbeTimeout is how long a start or a stop waits for a peer that is silent.
	ProbeTimeout = time.Second
	// probePause lies between two probes while a peer says that the node is in use.
	probePause = 100 * time.Millisecond
)

// BootGroup is the reserved part of the Raft log that counts the node's starts.
const BootGroup base.GroupID = math.MaxUint64

// HoldsGroups says whether promises of any replica are in the log.
func HoldsGroups(log *raftlog.Log) bool {
	return slices.ContainsFunc(log.Groups(), func(g raftlog.GroupState) bool { return g.ID != BootGroup })
}

// Start is a boot that no peer has refused.
type Start struct {
	boot string
	// Rejoin, if set, is the operator's permission that this boot has used. The node must
	// discard its Raft log before Record. Until then the directory stays refused.
	Rejoin *meta.NodeRejoin
}

// Ask fails if a peer knows the directory to be stale and no operator has let it rejoin. It
// changes nothing in the directory. boot is a random id.
func (w *Witness) Ask(ctx context.Context, boot string) (Start, error) {
	err := w.askPeers(ctx)
	if errors.Is(err, ErrStaleDirectory) {
		return w.useRejoin(ctx, boot, err)
	}
	return Start{boot: boot}, err
}

// Record notes a start on the Raft log that the node has opened. It returns the history to
// copy into IDENTITY.
func (w *Witness) Record(ctx context.Context, start Start, log *raftlog.Log) (ancestry.History, error) {
	w.log = log
	history := w.book.Saved().Own
	if start.Rejoin != nil {
		history = ancestry.History{Epoch: start.Rejoin.Epoch}
	}
	if err := w.markRecovering(history); err != nil {
		return history, err
	}
	seal, dir := log.Seal(), w.node.Directory()
	if history.Head().LogSequence == ancestry.Unknown && HoldsGroups(log) {
		// Removing the file from an old image must not make its log acceptable.
		history = history.At(ancestry.Unknown, seal.Sequence)
	}
	history = history.Started(start.boot, seal.Sequence)
	return history, w.book.Update(ctx, func(r *ancestry.Record) {
		r.Own, r.Log, r.Addr = history, seal.Log, w.node.RaftAddr()
		r.Starts, r.SystemGeneration = dir.Starts, dir.SystemGeneration
		if start.Rejoin != nil {
			r.Before = nil
		}
	})
}

// askPeers shows the directory's history to the peers that answer now, before
// anything in it is changed. The others judge it when they connect.
func (w *Witness) askPeers(ctx context.Context) error {
	if !w.node.Directory().Member {
		return nil
	}
	for {
		answers, err := w.probeAll(ctx, "", ProbeTimeout)
		inUse := false
		for peer, in := range answers {
			err = cmp.Or(err, w.evidence(peer, in))
			inUse = inUse || in.Verdict == nodeInUse
		}
		if err != nil || !inUse {
			return err
		}
		time.Sleep(probePause)
	}
}

// probeAll probes all peers at once and returns the answers that can be believed. It
// fails if this directory's original answers at the address of its last boot.
func (w *Witness) probeAll(
	ctx context.Context, claim string, timeout time.Duration,
) (map[base.NodeID]Introduction, error) {
	out := w.introduction()
	out.Probe, out.Claim = true, claim
	msg, err := json.Marshal(out)
	if err != nil {
		return nil, err
	}
	addrs := w.opts.Addresses.All()
	if last := w.book.Saved().Addr; last != "" {
		addrs[w.opts.NodeID] = last
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var (
		wg      sync.WaitGroup
		mu      sync.Mutex
		answers = map[base.NodeID]Introduction{}
		clone   error
	)
	for peer, addr := range addrs {
		wg.Go(func() {
			raw, err := w.node.Transport().Probe(ctx, peer, addr, msg)
			mu.Lock()
			defer mu.Unlock()
			if errors.Is(err, transport.ErrSameDisk) {
				clone = w.cloneError(fmt.Sprintf("node %s is already running at %s", peer, addr))
			}
			if in, err := parseIntroduction(raw); raw != nil && err == nil && w.judge(peer, in) == accepted {
				answers[peer] = in
			}
		})
	}
	wg.Wait()
	return answers, clone
}

// RefuseWithoutPeers stops a node without peers whose log is lost or damaged: nobody could
// rebuild it, so the directory stays as it is and the operator decides.
func (w *Witness) RefuseWithoutPeers(err error) error {
	alone := w.opts.Addresses.Alone() || w.knowsPeers && len(w.node.Peers())+len(w.book.Peers()) == 0
	if !w.node.Directory().Member || !alone {
		return nil
	}
	return lostlog.NoPeerToRebuild(w.opts.DataDir, err)
}

// Seal is how far the Raft log must reach when it is opened.
func (w *Witness) Seal() raftlog.Seal {
	saved := w.book.Saved()
	return raftlog.Seal{Log: saved.Log, Sequence: saved.Own.Head().LogSequence}
}

// SealLog records the end of the closed log.
func (w *Witness) SealLog() {
	if w.opts.Disk.Failed.Load() {
		return
	}
	if err := w.tick(context.Background()); err != nil {
		w.opts.Logger.Warn("sealing the raft log; the previous seal stays", "error", err)
	}
}
