package bulk

import (
	"context"
	"errors"
	"fmt"

	"github.com/zeebo/xxh3"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// markerState holds the progress of the imports into its keyspace.
const markerState = "_imports"

// position is a prefix of the records of one key group: their number and their hash.
type position struct{ count, hash uint64 }

const positionFormat = "v1 %d %016x"

func (p position) String() string { return fmt.Sprintf(positionFormat, p.count, p.hash) }

func parsePosition(text string) (p position, err error) {
	if _, err := fmt.Sscanf(text, positionFormat, &p.count, &p.hash); err != nil || p.count == 0 || p.String() != text {
		return p, fmt.Errorf("%s has the unknown marker %.60q; use the keelctl that started the import", markerState, text)
	}
	return p, nil
}

func (p position) after(it *keel.RawItem) position {
	namespace, set := it.Namespace.Bytes()
	var flags [1]byte
	for i, on := range []bool{set, it.Null, it.Accumulator != nil} {
		if on {
			flags[0] |= 1 << i
		}
	}
	for _, part := range [][]byte{flags[:], it.Key, namespace, it.UserKey, it.Value, it.Accumulator} {
		p.hash = xxh3.HashSeed(part, p.hash)
	}
	p.count++
	return p
}

// marker says how much of a key group is imported. It is stored under a key of that
// group, so it commits with the records and follows them through splits and merges.
type marker struct {
	key any
	position
}

type markers map[keygroup.Group]marker

// markerStore is the markers of one import into one state.
type markerStore struct {
	*keel.Value[string]
	namespace keel.Namespace
}

// openMarkers includes the state's id in the namespace, so a dropped state starts over.
// Unless it may create the marker state, the store can be nil, which holds nothing.
func openMarkers(ctx context.Context, c *keel.Client, d keel.Declaration, id string, create bool) (*markerStore, error) {
	open := keel.OpenValue[string]
	if create {
		open = keel.DeclareValue[string]
	}
	v, err := open(ctx, c.Keyspace(d.Keyspace, d.KeyType), markerState, keel.String)
	if !create && errors.Is(err, keel.ErrUndeclared) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("opening %s/%s: %w", d.Keyspace, markerState, err)
	}
	name := fmt.Sprintf("%d/%s", d.ID, id)
	return &markerStore{v.In(name), keel.NamespaceOf([]byte(name))}, nil
}

func (s *markerStore) read(ctx context.Context) (markers, error) {
	all := markers{}
	if s == nil {
		return all, nil
	}
	for it, err := range s.Scan(ctx, keel.ScanOptions{Namespace: &s.namespace}) {
		if err != nil {
			return nil, err
		}
		p, err := parsePosition(fmt.Sprint(it.Value))
		if err != nil {
			return nil, err
		}
		all[keygroup.Group(it.Group)] = marker{it.Key, p}
	}
	return all, nil
}

// advance makes a batch move a marker, and fail if it has moved already.
func (s *markerStore) advance(b *keel.Batch, from marker, to position) {
	if from.count == 0 {
		b.Require(s.IfAbsent(from.key))
	} else {
		b.Require(s.IfEqual(from.key, from.String()))
	}
	b.Add(s.SetOp(from.key, to.String()))
}
