package branch

import "github.com/keelstate/keelstate/engine"

// A leader decides when to sweep, so these numbers are no part of the format.
const (
	// dueBytes is the least garbage that is worth a sweep at once.
	dueBytes = 16 << 10
	// dueOpens bounds how much a path grows between sweeps.
	dueOpens = 16
)

// Backlog is the collection that a tree is waiting for.
type Backlog struct {
	Tree uint64
	// Garbage estimates the collectable bytes from above.
	Garbage uint64
	// KeptBytes is what the newest sweep kept, and SweptMs when it ended.
	KeptBytes, SweptMs uint64
	// Left estimates the budget that ends the sweep.
	Left uint64
	// Opens counts the branches that were opened from marks, and that no finished sweep has seen.
	Opens uint64
	// Pending says that a sweep may find something, Due that it should not wait, and Running
	// that it has begun.
	Pending, Due, Running bool
	// Prepared says that the tree's sweeps can be planned.
	Prepared bool
}

func (t *tree) backlog() *Backlog {
	b := &Backlog{Tree: t.number, Garbage: t.debt(), KeptBytes: t.last.keptBytes, SweptMs: t.sweptMs, Running: t.sweep != nil}
	b.Left = b.KeptBytes + b.Garbage
	b.Opens, b.Prepared = t.opens, t.round > 0
	if s := t.sweep; s != nil {
		b.Opens += s.opens
		b.Left -= min(b.Left, s.found.keptBytes+s.found.freedBytes)
	}
	// A sweep reads the whole tree, so it waits until just before writers would have to help.
	share := b.KeptBytes * 7 / 16
	if t.growing() {
		share = b.KeptBytes
	}
	b.Pending = b.Garbage > 0 || b.Opens > 0 || b.Running
	b.Due = b.Garbage >= max(share, dueBytes) || b.Opens >= dueOpens
	return b
}

// Backlog returns that of one tree, or nil if the tree is gone.
func (p Partition) Backlog(r engine.Reader, number uint64) (*Backlog, error) {
	t, err := p.tree(r, number)
	if err != nil || t == nil {
		return nil, err
	}
	return t.backlog(), nil
}

// SweepCall returns the call that sweeps about so many bytes of the tree.
func (b *Backlog) SweepCall(budget uint64) Call {
	return Call{Action: Sweep, Number: b.Tree, Budget: budget}
}

// PrepareCall returns the call that prepares the tree for plans. It needs cluster version 5.
func (b *Backlog) PrepareCall() Call { return Call{Action: Collect, Number: b.Tree} }

// ExpireCall returns the call that closes a branch whose session or incarnation has ended.
func (h *Holder) ExpireCall() Call {
	return Call{Action: Expire, Branch: h.ID, Number: h.path.newest().branch}
}
