package witness

import (
	"encoding/json"
	"fmt"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/ancestry"
	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/internal/base"
)

// ErrStaleDirectory says that a data directory is an old copy or a clone.
var ErrStaleDirectory = fmt.Errorf("the data directory is an old copy or a clone: %w", base.ErrIdentity)

// Introduction is the body and the answer of transport.MethodIntroduce
// (docs/formats/boot-history.md).
type Introduction struct {
	Versions upgrade.Range    `json:"versions"`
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
	Verdict Verdict `json:"verdict,omitempty"`
	// Rejoin answers a Claim that was committed.
	Rejoin *meta.NodeRejoin `json:"rejoin,omitempty"`
}

// Verdict is why a process may not speak for its node.
type Verdict string

const (
	accepted     Verdict = ""
	staleHistory Verdict = "stale"
	// nodeInUse passes when the other process is dead. If it lives, its next tick
	// makes the newcomer stale.
	nodeInUse    Verdict = "in-use"
	wrongVersion Verdict = "version"
	diskReplaced Verdict = "replaced"
	nodeRemoved  Verdict = "removed"
)

func (v Verdict) err(node base.NodeID) error {
	switch v {
	case accepted:
		return nil
	case staleHistory:
		return fmt.Errorf("node %s: %w", node, ErrStaleDirectory)
	case wrongVersion:
		return fmt.Errorf("the build of node %s does not support the cluster version; upgrade it: %w",
			node, base.ErrIdentity)
	case diskReplaced:
		return fmt.Errorf("this data directory of node %s was replaced by another and cannot be used again; "+
			"start the node on its current directory, or on an empty one and run `keelctl node replace %s`: %w",
			node, node, base.ErrIdentity)
	case nodeRemoved:
		return fmt.Errorf("%s: %w", WhyRemoved(node), base.ErrIdentity)
	case nodeInUse:
		return fmt.Errorf("another process is still connected as node %s: %w", node, base.ErrUnavailable)
	}
	return fmt.Errorf("node %s was refused (%s): %w", node, string(v), base.ErrIdentity)
}

// WhyRemoved tells the operator of a removed node what to do with it.
func WhyRemoved(node base.NodeID) string {
	return fmt.Sprintf("node %s was removed from the cluster; stop it, or start it on an empty data directory "+
		"and run keelctl node add", node)
}

// parseIntroduction reads a message; nil is that of a build without introductions.
func parseIntroduction(raw []byte) (Introduction, error) {
	if raw == nil {
		return Introduction{Versions: upgrade.Initial}, nil
	}
	var in Introduction
	if err := json.Unmarshal(raw, &in); err != nil {
		return in, base.Invalid("introduction", err.Error())
	}
	return in, ancestry.Validate(in.History, in.Seen)
}
