package bulk

import (
	"context"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// prefix is the start of an input, over all key groups. The stored one detects records
// inserted into other groups. It covers only complete chunks, since other shards apply
// the records after a line that one refuses, and the user must be able to fix that line.
type prefix struct {
	firstKey []byte
	position
}

func (p *prefix) add(it *keel.RawItem) {
	if p.count == 0 {
		p.firstKey = it.Key
	}
	p.position = p.after(it)
}

// prefixes returns the store of the import's prefix.
func (s *markerStore) prefixes() *markerStore {
	if s == nil {
		return nil
	}
	id, _ := s.namespace.Bytes()
	name := "prefix/" + string(id)
	return &markerStore{s.In(name), keel.NamespaceOf([]byte(name))}
}

func (l *loader) readPrefix(ctx context.Context) error {
	stored, err := l.store.prefixes().read(ctx)
	for _, m := range stored {
		if m.count > l.earlier.count {
			l.earlier = m.position
		}
	}
	return err
}

// savePrefix records that all of p is applied.
func (l *loader) savePrefix(ctx context.Context, p prefix) error {
	if l.DryRun || p.count <= l.earlier.count {
		return nil
	}
	key, err := keygroup.Decode(l.decl.KeyType, p.firstKey)
	if err != nil {
		return err
	}
	return l.patiently(ctx, func(ctx context.Context) error {
		_, err := l.Client.Batch().Add(l.store.prefixes().SetOp(key, p.String())).Start(ctx).Wait(ctx)
		return err
	})
}
