package cluster

import (
	"errors"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// joinSystem starts the system group's replica of a founded or admitted node.
func (n *Node) joinSystem() error {
	id := n.Identity()
	// Only the first generation founds: a founder that lost its log may have
	// founded already, and what the others promised is not to be made anew (R3).
	s, err := n.startSystem(id.SystemGeneration, id.Founding != nil && id.SystemGeneration == 1 && !id.Rejoin)
	if errors.Is(err, base.ErrDamaged) {
		n.logger.Error("this node's replica of the system group is damaged; it comes back under a new id", "error", err)
		if err := n.changeIdentity(func(id *Identity) { id.SystemGeneration++; id.Rejoin = true }); err != nil {
			return err
		}
		id = n.Identity()
		s, err = n.startSystem(id.SystemGeneration, false)
	}
	if err != nil {
		return err
	}
	if id.Rejoin {
		n.spawn(n.rejoin)
	}
	s.serveSystem()
	n.system.Store(s)
	n.spawn(func() { n.watchMetadata(s) })
	n.spawn(func() { n.nonKeyedLoop(s) })
	n.poke()
	return nil
}

// watchMetadata pokes whenever the metadata has changed.
func (n *Node) watchMetadata(s *system) {
	rev := s.store.Snapshot().Revision()
	for s.store.WaitForRevision(n.ctx, rev+1) == nil {
		before := rev
		rev = s.store.Snapshot().Revision()
		// Users' writes to the same map wake nobody.
		if changes, err := s.store.Changes(meta.Prefix, before, rev); err != nil || len(changes) > 0 {
			n.poke()
		}
	}
}
