package mixed

import (
	"context"
	"fmt"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// offsets has one for each partition.
type offsets [len(partitions)]uint64

// storedPosition is that of a key group.
type storedPosition struct {
	offsets offsets
	fenced  bool
}

// positions returns those of all key groups.
func (s *stream) positions() (all []storedPosition, _ error) {
	owners, err := s.clients[0].job.Owners(s.ctx, keel.KeyGroups{})
	if err != nil {
		return nil, fmt.Errorf("reading the positions: %w", err)
	}
	groups, err := s.clients[0].client.Share(s.ctx, 0, 1)
	if err != nil {
		return nil, err
	}
	if len(owners) != groups.Len() {
		return nil, fmt.Errorf("%d of %d key groups have an owner", len(owners), groups.Len())
	}
	for _, o := range owners {
		stored, err := o.Offsets()
		if err != nil {
			return nil, err
		}
		if stored[entryLate] != 0 {
			return nil, fmt.Errorf("key group %d has the position of a fenced worker: %v", o.Group, stored)
		}
		p := storedPosition{fenced: o.Fenced}
		for i, name := range partitions {
			p.offsets[i] = stored[name]
		}
		all = append(all, p)
	}
	return all, nil
}

// audit reads the lists while no worker can write. Each must have exactly the records before the position of its key
// group. A single position stands for all key groups.
func (c *streamClient) audit(ctx context.Context, positions []storedPosition) (map[string]*ledger, error) {
	lists := map[string]*ledger{}
	for n := range sourceKeys {
		key := sourceKey(n)
		lists[key] = newLedger(key)
		for entry, err := range c.list.All(ctx, key) {
			if err == nil {
				err = lists[key].add(entry, time.Time{})
			}
			if err != nil {
				return nil, err
			}
		}
		group, err := keygroup.GroupOfKey(keygroup.String, []byte(key), len(positions))
		if err != nil {
			return nil, err
		}
		for p, offset := range positions[group].offsets {
			if err := lists[key].endsAt(p, offset); err != nil {
				return nil, fmt.Errorf("at offset %d of %s: %w", offset, partitions[p], err)
			}
		}
	}
	return lists, nil
}

// auditEnd is audit at the end of the source, when no timer is set.
func (c *streamClient) auditEnd(ctx context.Context, end uint64) (map[string]*ledger, error) {
	lists, err := c.audit(ctx, []storedPosition{{offsets: offsets{end, end}}})
	for key, l := range lists {
		if len(l.unfired) > 0 {
			return nil, fmt.Errorf("the timers of these records of %s are gone without effect: %v", key, l.unfired)
		}
	}
	return lists, err
}
