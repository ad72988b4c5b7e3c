package witness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/internal/base"
)

func (w *Witness) introduction() Introduction {
	saved := w.book.Saved()
	return Introduction{Versions: w.opts.Versions, Addr: w.node.RaftAddr(), History: saved.Own, Seen: w.book.Peers(),
		Before: saved.Before, Binding: w.node.Directory().Binding, Moved: w.opts.Addresses.Moved(w.recordedAddr)}
}

// Introduction implements transport.Introducer.
func (w *Witness) Introduction() ([]byte, error) { return json.Marshal(w.introduction()) }

var errProbed = errors.New("the connection was a probe")

// Answer implements transport.Introducer.
func (w *Witness) Answer(ctx context.Context, from base.NodeID, msg []byte) ([]byte, string, error) {
	in, err := parseIntroduction(msg)
	if err != nil {
		return nil, "", err
	}
	v := w.judge(from, in)
	refusal := v.err(from)
	var rejoin *meta.NodeRejoin
	switch {
	case msg == nil:
		return nil, "", refusal
	case in.Probe:
		if refusal = errors.Join(refusal, errProbed); in.Claim != "" {
			rejoin = w.claimRejoin(ctx, from, in)
		}
	case v == accepted:
		if err := w.note(ctx, from, in); err != nil {
			return nil, "", err
		}
	}
	out := w.introduction()
	out.Verdict, out.Rejoin = v, rejoin
	answer, err := json.Marshal(out)
	return answer, in.History.Head().ID, errors.Join(refusal, err)
}

// Accept implements transport.Introducer.
func (w *Witness) Accept(ctx context.Context, from base.NodeID, answer []byte) (string, error) {
	in, err := parseIntroduction(answer)
	if err != nil {
		return "", err
	}
	if v := w.judge(from, in); v != accepted || answer == nil {
		return "", v.err(from)
	}
	if err := w.note(ctx, from, in); err != nil {
		return "", err
	}
	if in.Verdict != accepted {
		return "", in.Verdict.err(w.opts.NodeID)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.acceptedBy[from] = true
	return in.History.Head().ID, nil
}

// Current implements transport.Introducer.
func (w *Witness) Current(node base.NodeID, boot string) bool {
	if boot == "" {
		return upgrade.Current(w.node) < meta.VersionBootHistory
	}
	seen := w.book.Peer(node)
	if rec := w.recordOf(node); rec != nil && rec.State == meta.NodeRemoved && seen.Epoch <= rec.Rejoin.Epoch {
		return false // with a higher epoch the name was added again
	}
	return seen.Head().ID == boot
}

// judge decides whether the sender of a message may speak for its node.
func (w *Witness) judge(from base.NodeID, in Introduction) Verdict {
	seen, boot := w.book.Peer(from), in.History.Head().ID
	version := upgrade.Current(w.node)
	// Messages of one process overtake each other, so its ticks are not compared.
	sameProcess := !in.Probe && boot == seen.Head().ID
	withoutHistory := !in.Probe && boot == ""
	another := func(live string) bool { return in.Probe || live != boot }
	v := accepted
	switch rec := w.recordOf(from); {
	case rec != nil && in.Binding < rec.Binding:
		v = diskReplaced
	case rec != nil && in.Binding == rec.Binding && rec.State == meta.NodeRemoved:
		v = nodeRemoved
	case !in.Versions.Has(version), withoutHistory && version >= meta.VersionBootHistory:
		v = wrongVersion
	case !sameProcess && !withoutHistory && !in.History.Extends(seen):
		v = staleHistory
	case slices.ContainsFunc(w.node.Transport().LiveBoots(from), another):
		v = nodeInUse
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.stale[from] = v == staleHistory
	if v == accepted && !in.Probe {
		w.mu.heard[from] = time.Now()
	}
	return v
}

// note takes in the message of an accepted peer. It returns once the peer's boot is
// durable here, and stops this node if the peer has evidence against it.
func (w *Witness) note(ctx context.Context, from base.NodeID, in Introduction) error {
	refusal := w.evidence(from, in)
	// A node that lost its addresses needs one to ask for a rebuild, and a refused
	// one needs one to rejoin at its next start.
	if _, known := w.opts.Addresses.Get(from); in.Addr != "" && (!known || refusal != nil) {
		if err := w.opts.Addresses.Learn(map[base.NodeID]string{from: in.Addr}); err != nil {
			w.opts.Logger.Warn("keeping peer addresses", "error", err)
		}
	}
	if refusal != nil {
		w.node.Fatal(refusal)
		return refusal
	}
	w.opts.Addresses.Hear(from, in.Addr, in.Moved, w.recordedAddr)
	news := w.book.Observe(from, in.History)
	for node, h := range in.Seen {
		news = node != w.opts.NodeID && w.book.Observe(node, h) || news
	}
	if news {
		w.node.Transport().DropSuperseded()
		w.announce()
	}
	if in.Leaving {
		return w.tick(ctx)
	}
	if err := w.book.Sync(ctx, from); err != nil {
		return fmt.Errorf("noting the start of node %s: %w: %w", from, base.ErrUnavailable, err)
	}
	return nil
}

// A dead process keeps its node in use for three ping intervals at most. One that
// does so for inUsePings of them, and as many verdicts, is alive.
const inUsePings = 10

// evidence returns why this process must exit, going by an accepted peer's message.
// The word of a refused peer counts for nothing: a clone could evict an original.
func (w *Witness) evidence(from base.NodeID, in Introduction) error {
	if in.Verdict == diskReplaced {
		return in.Verdict.err(w.opts.NodeID)
	}
	if in.Verdict == nodeRemoved {
		w.node.NoteRemoved()
		return nil
	}
	if !w.book.Saved().Own.Extends(in.Seen[w.opts.NodeID]) {
		return w.staleError(fmt.Sprintf("node %s has seen a later state of node %s than %s holds",
			from, w.opts.NodeID, w.opts.DataDir))
	}
	if err := w.refuseFork(from, in); err != nil {
		return err
	}
	if in.Verdict == wrongVersion {
		return in.Verdict.err(w.opts.NodeID)
	}
	if in.Verdict != nodeInUse {
		return nil
	}
	patience := inUsePings * w.opts.PingInterval
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.inUse++; w.mu.inUse == 1 || time.Since(w.mu.inUseSince) > 3*patience {
		w.mu.inUse, w.mu.inUseSince = 1, time.Now()
	}
	if w.mu.inUse >= inUsePings && time.Since(w.mu.inUseSince) > patience {
		return w.cloneError(fmt.Sprintf("node %s is connected to another process that runs as node %s",
			from, w.opts.NodeID))
	}
	return nil
}

func (w *Witness) staleError(cause string) error {
	return staleDirectory("%s, so using it could lose acknowledged writes; start the node on its current directory, "+
		"or, if that is gone, run `keelctl node rejoin %s` against the other nodes (once is enough) and start "+
		"this one again, which rebuilds it from its peers; if a majority is refused, see "+
		"`keelstate-node accept-data-loss --help`", cause, w.opts.NodeID)
}

func (w *Witness) cloneError(cause string) error {
	return staleDirectory("%s; to move a node, stop it before you copy its directory, or stop it now and run "+
		"`keelctl node rejoin %s`", cause, w.opts.NodeID)
}

func staleDirectory(format string, args ...any) error {
	return &base.Error{Cause: ErrStaleDirectory, Field: "data-dir", Ordinal: -1, Hint: fmt.Sprintf(format, args...)}
}
