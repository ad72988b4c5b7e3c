package bulk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
)

// canonical is the codec that leaves the bytes of a type as they are.
type canonical struct{ t keel.Type }

func (c canonical) Type() keel.Type               { return c.t }
func (canonical) Encode(b []byte) ([]byte, error) { return b, nil }
func (canonical) Decode(b []byte) ([]byte, error) { return bytes.Clone(b), nil }

type broadcastEntry = keel.Entry[[]byte, []byte]

type broadcastHeading struct {
	Name      string    `json:"name"`
	KeyType   keel.Type `json:"keyType"`
	ValueType keel.Type `json:"valueType"`
}

// declaration describes the records: those of a map without user keys.
func (h *broadcastHeading) declaration() keel.Declaration {
	return keel.Declaration{Kind: keel.KindMap, KeyType: h.KeyType, ValueType: h.ValueType}
}

func (h *broadcastHeading) open(c *keel.Client) *keel.Broadcast[[]byte, []byte] {
	return keel.NewBroadcast(c, h.Name, canonical{h.KeyType}, canonical{h.ValueType})
}

func (ex *Exporter) broadcast(ctx context.Context, s keel.NonKeyedState) error {
	ctx, cancel := step(ctx, ex.Patience)
	defer cancel()
	h := &broadcastHeading{s.Name, s.KeyType, s.ValueType}
	entries, err := ex.Source.Entries(ctx, s)
	if err != nil || len(entries) == 0 { // only an entry can declare it
		return err
	}
	if err := ex.heading(heading{Broadcast: h}); err != nil {
		return err
	}
	d := h.declaration()
	for _, e := range entries {
		if err := ex.item(appendJSONItem, &d, keel.RawItem{Key: e.Key, Value: e.Value, Null: e.Null}); err != nil {
			return err
		}
	}
	return nil
}

// broadcast adds the entries that are missing. No marker can commit with them, so it
// replaces none: a resumed import would undo later writes.
func (im *Importer) broadcast(ctx context.Context, r *jsonReader, h *broadcastHeading) error {
	missing, err := im.missingEntries(ctx, r, h)
	if err != nil || im.DryRun {
		im.Imported.Add(int64(len(missing)))
		return err
	}
	for len(missing) > 0 {
		n := 0
		for size := 0; n < min(len(missing), requestMutations) && size < nonkeyed.MaxRequestBytes/4; n++ {
			size += len(missing[n].Key) + len(missing[n].Value)
		}
		err := im.patiently(ctx, func(ctx context.Context) error {
			_, err := h.open(im.Client).PutAll(ctx, missing[:n]...)
			return im.wrote(err)
		})
		if err != nil {
			return fmt.Errorf("broadcast state %s: %w", h.Name, err)
		}
		im.Imported.Add(int64(n))
		missing = missing[n:]
	}
	return nil
}

func (im *Importer) missingEntries(ctx context.Context, r *jsonReader, h *broadcastHeading) (missing []broadcastEntry, err error) {
	ctx, cancel := step(ctx, im.Patience)
	defer cancel()
	entries, _, err := h.open(im.Client).Entries(ctx, keel.Linearizable())
	if err != nil {
		return nil, fmt.Errorf("broadcast state %s: %w", h.Name, err)
	}
	have := map[string]broadcastEntry{}
	for _, e := range entries {
		have[string(e.Key)] = e
	}
	next, err := r.records(h.declaration(), Columns{})
	if err != nil {
		return nil, err
	}
	for size := 0; ; {
		it, line, err := next()
		size += len(it.Key) + len(it.Value) + 64
		_, hasNamespace := it.Namespace.Bytes()
		switch old, found := have[string(it.Key)]; {
		case errors.Is(err, io.EOF):
			return missing, nil
		case err != nil:
			return nil, err
		case hasNamespace:
			return nil, r.line.Refuse("broadcast state has no namespaces")
		case size > nonkeyed.MaxTotalBytes || len(it.Key) > nonkeyed.MaxKeyBytes || len(it.Value) > nonkeyed.MaxValueBytes:
			return nil, r.line.Refuse("broadcast state is limited to 4 KiB per key, 1 MiB per value and 16 MiB in all")
		case !found:
			e := broadcastEntry{Key: it.Key, Value: it.Value, Null: it.Null}
			missing, have[string(it.Key)] = append(missing, e), e
		case old.Null != it.Null || !bytes.Equal(old.Value, it.Value):
			return nil, conflict(h.Name, fmt.Sprintf("line %d: the key already has another value; remove the line, or the entry with keelctl broadcast remove", line))
		default:
			im.Skipped.Add(1)
		}
	}
}
