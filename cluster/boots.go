package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"syscall"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/ancestry"
	"github.com/keelstate/keelstate/cluster/internal/lostlog"
	"github.com/keelstate/keelstate/cluster/raftlog"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
)

// The boot history of this node's own directory, from New to Close.

const (
	// probeTimeout is how long a start or a stop waits for a peer that is silent.
	probeTimeout = time.Second
	// probePause lies between two probes while a peer says that the node is in use.
	probePause = 100 * time.Millisecond
)

// loadBoots reads the boot history. Where the file is lost, the copy in IDENTITY
// still proves which boot the directory has reached.
func (n *Node) loadBoots() error {
	id := &n.mu.identity
	r, err := ancestry.Load(n.opts.Log.FS, n.opts.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, base.ErrCorrupt) {
		return err
	}
	n.knowsPeers = err == nil
	if !r.Own.Extends(id.History) {
		n.logger.Warn("the boot history is missing, damaged or old; using its copy in IDENTITY", "error", err)
		r.Own, r.Log = id.History.At(ancestry.Unknown, ancestry.Unknown), ""
	}
	id.Boots = max(id.Boots, r.Starts)
	if id.Cluster != "" {
		id.SystemGeneration = max(id.SystemGeneration, r.SystemGeneration)
	}
	n.seal = raftlog.Seal{Log: r.Log, Sequence: r.Own.Head().LogSequence}
	n.witness = newWitness(n, r)
	return nil
}

func (n *Node) saveBoots(r ancestry.Record) error {
	err := ancestry.Save(n.opts.Log.FS, n.opts.DataDir, r)
	if errors.Is(err, syscall.ENOSPC) { // without this file no restarted peer can connect
		n.disk.Full()
		err = ancestry.Save(n.opts.Log.FS, n.opts.DataDir, r)
	}
	return err
}

// boot opens the Raft log and records this start, unless a peer knows the directory
// to be stale.
func (n *Node) boot() error {
	boot, history := randomID(), n.witness.book.Saved().Own
	err := n.askPeers()
	rejoins := errors.Is(err, ErrStaleDirectory)
	if rejoins {
		history, err = n.useRejoin(boot, err)
	}
	if err != nil {
		return err
	}
	if err := n.openLog(); err != nil {
		return err
	}
	if err := n.markRecovering(history); err != nil {
		return err
	}
	seal, id := n.log.Seal(), n.Identity()
	if history.Head().LogSequence == ancestry.Unknown && holdsGroups(n.log) {
		// Removing the file from an old image must not make its log acceptable.
		history = history.At(ancestry.Unknown, seal.Sequence)
	}
	history = history.Started(boot, seal.Sequence)
	err = n.witness.book.Update(n.ctx, func(r *ancestry.Record) {
		r.Own, r.Log, r.Addr = history, seal.Log, n.RaftAddr()
		r.Starts, r.SystemGeneration = id.Boots, id.SystemGeneration
		if rejoins {
			r.Before = nil
		}
	})
	if err != nil {
		return err
	}
	return n.changeIdentity(func(id *Identity) { id.History = history })
}

// askPeers shows the directory's history to the peers that answer now, before
// anything in it is changed. The others judge it when they connect.
func (n *Node) askPeers() error {
	if n.Identity().Cluster == "" {
		return nil
	}
	for {
		answers, err := n.probeAll("", probeTimeout)
		inUse := false
		for peer, in := range answers {
			err = cmp.Or(err, n.witness.evidence(peer, in))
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
func (n *Node) probeAll(claim string, timeout time.Duration) (map[base.NodeID]introduction, error) {
	out := n.witness.introduction()
	out.Probe, out.Claim = true, claim
	msg, err := json.Marshal(out)
	if err != nil {
		return nil, err
	}
	addrs := n.addresses.all()
	if last := n.witness.book.Saved().Addr; last != "" {
		addrs[n.opts.NodeID] = last
	}
	ctx, cancel := context.WithTimeout(n.ctx, timeout)
	defer cancel()
	var (
		wg      sync.WaitGroup
		mu      sync.Mutex
		answers = map[base.NodeID]introduction{}
		clone   error
	)
	for peer, addr := range addrs {
		wg.Go(func() {
			raw, err := n.transport.Probe(ctx, peer, addr, msg)
			mu.Lock()
			defer mu.Unlock()
			if errors.Is(err, transport.ErrSameDisk) {
				clone = n.cloneError(fmt.Sprintf("node %s is already running at %s", peer, addr))
			}
			if in, err := parseIntroduction(raw); raw != nil && err == nil && n.witness.judge(peer, in) == accepted {
				answers[peer] = in
			}
		})
	}
	wg.Wait()
	return answers, clone
}

// refuseWithoutPeers stops a node without peers whose log is lost or damaged: nobody could
// rebuild it, so the directory stays as it is and the operator decides.
func (n *Node) refuseWithoutPeers(err error) error {
	alone := n.addresses.alone || n.knowsPeers && len(n.peers())+len(n.witness.book.Peers()) == 0
	if n.Identity().Cluster == "" || !alone {
		return nil
	}
	return lostlog.NoPeerToRebuild(n.opts.DataDir, err)
}

// sealLog records the end of the closed log.
func (n *Node) sealLog() {
	if n.disk.Failed.Load() {
		return
	}
	if err := n.witness.tick(context.Background()); err != nil {
		n.logger.Warn("sealing the raft log; the previous seal stays", "error", err)
	}
}
