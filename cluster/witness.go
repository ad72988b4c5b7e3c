package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/ancestry"
	"github.com/keelstate/keelstate/internal/base"
)

// ErrStaleDirectory is wrapped by the error of New, or by that given to
// Options.OnFatal, when the data directory is an old copy or a clone.
var ErrStaleDirectory = fmt.Errorf("the data directory is an old copy or a clone: %w", base.ErrIdentity)

// introduction is the body and the answer of transport.MethodIntroduce
// (docs/formats/boot-history.md).
type introduction struct {
	Versions VersionRange     `json:"versions"`
	Addr     string           `json:"addr,omitempty"`
	History  ancestry.History `json:"history"`
	// Moved are the addresses that other nodes have given the sender, where their records differ.
	Moved map[base.NodeID]string `json:"moved,omitempty"`
	// Binding is that of the sender's Identity.
	Binding uint64 `json:"binding,omitempty"`
	// Seen is what the sender remembers of all other nodes, the receiver included.
	Seen map[base.NodeID]ancestry.History `json:"seen,omitempty"`
	// Before is that of the sender's ancestry.Record.
	Before map[base.NodeID]ancestry.History `json:"before,omitempty"`

	// Probe asks for the verdict on a directory that has not started yet. The
	// receiver remembers nothing of it.
	Probe bool `json:"probe,omitempty"`
	// Claim, in a probe, is the boot that wants to use a permission to rejoin.
	Claim string `json:"claim,omitempty"`
	// Leaving asks the receiver to tick before it answers, so that the sender stops
	// with evidence against every image of the receiver taken so far.
	Leaving bool `json:"leaving,omitempty"`

	// Verdict, in an answer, is empty if the sender of the request was accepted.
	Verdict verdict `json:"verdict,omitempty"`
	// Rejoin answers a Claim that was committed.
	Rejoin *meta.NodeRejoin `json:"rejoin,omitempty"`
}

// verdict is why a process may not speak for its node.
type verdict string

const (
	accepted     verdict = ""
	staleHistory verdict = "stale"
	// nodeInUse passes when the other process is dead. If it lives, its next tick
	// makes the newcomer stale.
	nodeInUse    verdict = "in-use"
	wrongVersion verdict = "version"
	diskReplaced verdict = "replaced"
	nodeRemoved  verdict = "removed"
)

func (v verdict) err(node base.NodeID) error {
	switch v {
	case accepted:
		return nil
	case staleHistory:
		return fmt.Errorf("node %s: %w", node, ErrStaleDirectory)
	case wrongVersion:
		return fmt.Errorf("the build of node %s does not support the cluster version; upgrade it: %w", node, base.ErrIdentity)
	case diskReplaced:
		return fmt.Errorf("this data directory of node %s was replaced by another and cannot be used again; start the node on its current directory, "+
			"or on an empty one and run `keelctl node replace %s`: %w", node, node, base.ErrIdentity)
	case nodeRemoved:
		return fmt.Errorf("%s: %w", whyRemoved(node), base.ErrIdentity)
	case nodeInUse:
		return fmt.Errorf("another process is still connected as node %s: %w", node, base.ErrUnavailable)
	}
	return fmt.Errorf("node %s was refused (%s): %w", node, string(v), base.ErrIdentity)
}

// witness judges the processes that claim to be other nodes, and hears their
// judgement of this one (CL8). It is the transport's Introducer.
type witness struct {
	node *Node
	book *ancestry.Book
	// news has one slot: there is a boot that the peers should hear of at once.
	news chan struct{}

	mu struct {
		sync.Mutex
		// acceptedBy are the peers that have durably noted this boot.
		acceptedBy map[base.NodeID]bool
		// stale are the nodes whose latest process was refused as stale.
		stale map[base.NodeID]bool
		// heard is when each peer last introduced itself, which it does every few seconds.
		heard map[base.NodeID]time.Time
		// inUse counts the nodeInUse verdicts on this process since inUseSince.
		inUse      int
		inUseSince time.Time
	}
}

func newWitness(n *Node, r ancestry.Record) *witness {
	w := &witness{node: n, book: ancestry.NewBook(r, n.saveBoots), news: make(chan struct{}, 1)}
	w.mu.acceptedBy, w.mu.stale = map[base.NodeID]bool{}, map[base.NodeID]bool{}
	w.mu.heard = map[base.NodeID]time.Time{}
	return w
}

func (w *witness) introduction() introduction {
	saved := w.book.Saved()
	return introduction{Versions: w.node.versions(), Addr: w.node.RaftAddr(), History: saved.Own, Seen: w.book.Peers(), Before: saved.Before,
		Binding: w.node.Identity().Binding, Moved: w.node.movedPeers()}
}

// parseIntroduction reads a message; nil is that of a build without introductions.
func parseIntroduction(raw []byte) (introduction, error) {
	if raw == nil {
		return introduction{Versions: initialVersions}, nil
	}
	var in introduction
	if err := json.Unmarshal(raw, &in); err != nil {
		return in, base.Invalid("introduction", err.Error())
	}
	return in, ancestry.Validate(in.History, in.Seen)
}

// Introduction implements transport.Introducer.
func (w *witness) Introduction() ([]byte, error) { return json.Marshal(w.introduction()) }

var errProbed = errors.New("the connection was a probe")

// Answer implements transport.Introducer.
func (w *witness) Answer(ctx context.Context, from base.NodeID, msg []byte) ([]byte, string, error) {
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
			rejoin = w.node.claimRejoin(ctx, from, in)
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
func (w *witness) Accept(ctx context.Context, from base.NodeID, answer []byte) (string, error) {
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
		return "", in.Verdict.err(w.node.opts.NodeID)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.acceptedBy[from] = true
	return in.History.Head().ID, nil
}

// Current implements transport.Introducer.
func (w *witness) Current(node base.NodeID, boot string) bool {
	if boot == "" {
		return w.node.clusterVersion() < meta.VersionBootHistory
	}
	seen := w.book.Peer(node)
	if rec := w.node.recordOf(node); rec != nil && rec.State == meta.NodeRemoved && seen.Epoch <= rec.Rejoin.Epoch {
		return false // with a higher epoch the name was added again
	}
	return seen.Head().ID == boot
}

// judge decides whether the sender of a message may speak for its node.
func (w *witness) judge(from base.NodeID, in introduction) verdict {
	seen, boot := w.book.Peer(from), in.History.Head().ID
	version := w.node.clusterVersion()
	// Messages of one process overtake each other, so its ticks are not compared.
	sameProcess := !in.Probe && boot == seen.Head().ID
	withoutHistory := !in.Probe && boot == ""
	v := accepted
	switch rec := w.node.recordOf(from); {
	case rec != nil && in.Binding < rec.Binding:
		v = diskReplaced
	case rec != nil && in.Binding == rec.Binding && rec.State == meta.NodeRemoved:
		v = nodeRemoved
	case !in.Versions.has(version), withoutHistory && version >= meta.VersionBootHistory:
		v = wrongVersion
	case !sameProcess && !withoutHistory && !in.History.Extends(seen):
		v = staleHistory
	case slices.ContainsFunc(w.node.transport.LiveBoots(from), func(live string) bool { return in.Probe || live != boot }):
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
func (w *witness) note(ctx context.Context, from base.NodeID, in introduction) error {
	n := w.node
	refusal := w.evidence(from, in)
	// A node that lost its addresses needs one to ask for a rebuild, and a refused
	// one needs one to rejoin at its next start.
	if _, known := n.addresses.get(from); in.Addr != "" && (!known || refusal != nil) {
		if err := n.addresses.learn(map[base.NodeID]string{from: in.Addr}); err != nil {
			n.logger.Warn("keeping peer addresses", "error", err)
		}
	}
	if refusal != nil {
		n.fatal(refusal)
		return refusal
	}
	n.hearAddresses(from, in)
	news := w.book.Observe(from, in.History)
	for node, h := range in.Seen {
		news = node != n.opts.NodeID && w.book.Observe(node, h) || news
	}
	if news {
		n.transport.DropSuperseded()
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
func (w *witness) evidence(from base.NodeID, in introduction) error {
	n := w.node
	if in.Verdict == diskReplaced {
		return in.Verdict.err(n.opts.NodeID)
	}
	if in.Verdict == nodeRemoved {
		n.noteRemoved()
		return nil
	}
	if !w.book.Saved().Own.Extends(in.Seen[n.opts.NodeID]) {
		return n.staleError(fmt.Sprintf("node %s has seen a later state of node %s than %s holds", from, n.opts.NodeID, n.opts.DataDir))
	}
	if err := w.refuseFork(from, in); err != nil {
		return err
	}
	if in.Verdict == wrongVersion {
		return in.Verdict.err(n.opts.NodeID)
	}
	if in.Verdict != nodeInUse {
		return nil
	}
	patience := inUsePings * pingInterval(n.opts.ElectionTimeout)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.inUse++; w.mu.inUse == 1 || time.Since(w.mu.inUseSince) > 3*patience {
		w.mu.inUse, w.mu.inUseSince = 1, time.Now()
	}
	if w.mu.inUse >= inUsePings && time.Since(w.mu.inUseSince) > patience {
		return n.cloneError(fmt.Sprintf("node %s is connected to another process that runs as node %s", from, n.opts.NodeID))
	}
	return nil
}

func (n *Node) staleError(cause string) error {
	return &base.Error{Cause: ErrStaleDirectory, Field: "data-dir", Ordinal: -1, Hint: fmt.Sprintf(
		"%s, so using it could lose acknowledged writes; start the node on its current directory, or, if that is gone, "+
			"run `keelctl node rejoin %s` against the other nodes (once is enough) and start this one again, which rebuilds it from its peers; "+
			"if a majority is refused, see `keelstate-node accept-data-loss --help`", cause, n.opts.NodeID)}
}

func (n *Node) cloneError(cause string) error {
	return &base.Error{Cause: ErrStaleDirectory, Field: "data-dir", Ordinal: -1, Hint: fmt.Sprintf(
		"%s; to move a node, stop it before you copy its directory, or stop it now and run `keelctl node rejoin %s`", cause, n.opts.NodeID)}
}
