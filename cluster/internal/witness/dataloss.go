package witness

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/addrbook"
	"github.com/keelstate/keelstate/cluster/internal/ancestry"
	"github.com/keelstate/keelstate/cluster/internal/lostlog"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/vfs"
)

// excludedEpoch is above every epoch that comes from a clock. A peer that is
// remembered with it is refused until it rejoins.
const excludedEpoch = 1 << 52

// Recovery from old copies. A majority of old copies could elect a leader that lacks
// entries which a newer copy has applied, and the replicas would differ for good. So a
// replica from a copy stands for election only if every voter finds its log up to date.

// AcceptDataLoss makes the cluster accept a stopped node's data directory as it is,
// although it is an old copy or its log was cut. Acknowledged writes may be lost.
// Elections wait for all other nodes except those in without, which must rejoin.
func AcceptDataLoss(dir string, id Directory, now time.Time, without []base.NodeID) (err error) {
	lock, err := vfs.OS.Lock(filepath.Join(dir, "LOCK"))
	if err != nil {
		return fmt.Errorf("%s is in use; stop its node first: %w", dir, err)
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	r, err := ancestry.Load(vfs.OS, dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, base.ErrCorrupt) {
		return err
	}
	known := r.Peers
	if r.Before == nil {
		r.Before = known
	}
	if err := checkMajorityRemains(dir, known, without); err != nil {
		return err
	}
	// The directory cannot know which epochs came after it, so its new one is the time.
	epoch := max(r.Own.Epoch+1, id.History.Epoch+1, uint64(max(now.UnixMilli(), 0)))
	r.Own, r.Log, r.Starts, r.Peers = ancestry.History{Epoch: epoch}, "", 0, map[base.NodeID]ancestry.History{}
	for peer, h := range known {
		if excluded(h) { // by an earlier call, which this one replaces
			h = ancestry.History{}
		}
		r.Peers[peer] = h
	}
	for _, peer := range without {
		if _, ok := known[peer]; peer == id.Node || peer == "" || !ok && len(known) > 0 {
			return base.Invalid("without", fmt.Sprintf(
				"%q is not a peer of node %s; name the nodes that have no usable copy", peer, id.Node))
		}
		// Rounded up, so that all nodes record the same epoch and one rejoin passes it.
		excludedAt := (max(known[peer].Epoch, 1) + excludedEpoch - 1) / excludedEpoch * excludedEpoch
		r.Peers[peer] = ancestry.History{Epoch: excludedAt}
	}
	return ancestry.Save(vfs.OS, dir, r)
}

// checkMajorityRemains counts members only. The boot history also remembers removed nodes,
// to refuse them; the address book forgets them. A lone node without its log is no majority.
func checkMajorityRemains(dir string, known map[base.NodeID]ancestry.History, without []base.NodeID) error {
	var book addrbook.Book
	if err := book.Open(dir); err != nil {
		return err
	}
	members := slices.Collect(maps.Keys(book.All()))
	if len(members) == 0 && !book.Alone() { // the file is lost
		members = slices.Collect(maps.Keys(known))
	}
	if gone, _ := lostlog.IsGone(vfs.OS, filepath.Join(dir, "raftlog")); gone && len(members) == 0 {
		return lostlog.NoPeerToRebuild(dir, lostlog.ErrGone)
	}
	nodes := len(members) + 1
	left := slices.DeleteFunc(members, func(m base.NodeID) bool { return slices.Contains(without, m) })
	if 2*(len(left)+1) <= nodes {
		return base.Invalid("without", fmt.Sprintf("a majority of the %d nodes must remain; with fewer, "+
			"start the nodes that are left and run keelctl cluster recover, or restore a checkpoint", nodes))
	}
	return nil
}

func excluded(h ancestry.History) bool {
	return h.Epoch >= excludedEpoch && len(h.Boots) == 0
}

// refuseFork stops the recovery if two accepted directories remember runs of a third
// node that exclude each other. Old copies then ran as a cluster of their own, and the
// logs may hold different entries under one term and index, which Raft cannot notice.
func (w *Witness) refuseFork(from base.NodeID, in Introduction) error {
	for node, ours := range w.book.Saved().Before {
		if theirs := in.Before[node]; !ours.Extends(theirs) && !theirs.Extends(ours) {
			return staleDirectory("the directories of nodes %s and %s cannot be combined, because old copies "+
				"ran as a cluster of their own; start again from copies that were never started, or repeat "+
				"accept-data-loss with --without for the minority", w.opts.NodeID, from)
		}
	}
	return nil
}

// markRecovering marks all replicas at the first start after AcceptDataLoss. After a
// rejoin, which also begins an epoch, the log has none.
func (w *Witness) markRecovering(h ancestry.History) error {
	if h.Epoch == 0 || len(h.Boots) > 0 {
		return nil
	}
	without := []base.NodeID{}
	for peer, seen := range w.book.Peers() {
		if excluded(seen) {
			without = append(without, peer)
		}
	}
	mark, err := json.Marshal(without)
	if err != nil {
		return err
	}
	for _, st := range w.log.Groups() {
		if st.Tombstoned || st.ID == BootGroup {
			continue
		}
		if err := w.log.Group(st.ID).Set([]byte(raftgroup.RecoveringKey), mark); err != nil {
			return fmt.Errorf("marking %s as recovering: %w", st.ID, err)
		}
	}
	return nil
}
