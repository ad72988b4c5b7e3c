package mem

import (
	"context"

	"github.com/keelstate/keelstate/engine"
)

// expireChunk is how many entries DropExpired examines while the writer waits.
const expireChunk = 4096

// SetHorizon implements engine.Expirer.
func (s *store) SetHorizon(f engine.FamilyID, horizon uint64) error {
	return s.changeFamily(f, func(p *pending) {
		next := *p.family
		next.horizon = horizon
		p.family = &next
	})
}

// DropExpired implements engine.Expirer. The flush replaces the image on disk.
func (s *store) DropExpired(ctx context.Context, f engine.FamilyID) error {
	var from []byte
	for ctx.Err() == nil {
		if err := s.changeFamily(f, func(p *pending) { from = p.dropExpired(from) }); err != nil {
			return err
		}
		if from == nil {
			return s.Flush()
		}
	}
	return ctx.Err()
}

func (s *store) changeFamily(f engine.FamilyID, change func(*pending)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, err := s.root("expiring values")
	if err != nil {
		return err
	}
	w := &write{store: s, root: r, touched: make(map[engine.FamilyID]*pending)}
	p, err := w.family(f)
	if err != nil {
		return err
	}
	change(p)
	w.publish()
	return nil
}

// dropExpired examines one chunk and returns the key at which the next one starts.
func (p *pending) dropExpired(from []byte) (next []byte) {
	c := scanTree(p.family.tree, from, nil, false) // the published tree, which does not change
	for n := 0; c.Next(); n++ {
		it := c.Item()
		if n == expireChunk {
			return it.key
		}
		if engine.Expired(it.value, p.family.horizon) {
			p.delete(it)
		}
	}
	return nil
}
