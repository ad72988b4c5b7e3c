package keel

import (
	"context"
	"errors"
	"io"
	"iter"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/observe"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// scanCell iterates over the entries or elements of one key and namespace.
func (c *Client) scanCell(ctx context.Context, cl cell, keysOnly bool, limit uint64) iter.Seq2[*keelstatepb.ScanItem, error] {
	return func(yield func(*keelstatepb.ScanItem, error) bool) {
		ctx, cancel := c.bounded(ctx)
		defer cancel()
		group, err := c.groupOf(ctx, &cl)
		if err != nil {
			yield(nil, harmless(err))
			return
		}
		if e := checkQuery(&keelstatepb.Query{Key: cl.key, Namespace: cl.namespace}); e != nil {
			e.Shard = c.shardOf(group.Lo)
			yield(nil, e)
			return
		}
		req := &keelstatepb.ScanRequest{State: cl.state, FilterKey: true, Key: cl.key,
			FilterNamespace: true, Namespace: cl.namespace, KeysOnly: keysOnly, Limit: limit}
		for it, err := range c.scanGroups(ctx, req, group) {
			if !yield(it, err) || err != nil {
				return
			}
		}
	}
}

// scanGroups scans key groups in order, each at the shard that has it at the time;
// req.Shard is that of the latest item. A broken stream is resumed after the last page, at
// a later instant, but of the same incarnation: a rollback ends the scan, which would
// otherwise join what was with what is.
func (c *Client) scanGroups(ctx context.Context, req *keelstatepb.ScanRequest, rest keygroup.Range) iter.Seq2[*keelstatepb.ScanItem, error] {
	if call := c.interceptor(ctx); call != nil && req.FilterKey {
		return scanThrough(call, req, rest.Lo)
	}
	return func(yield func(*keelstatepb.ScanItem, error) bool) {
		limit := req.Limit
		last := false // a page without a cursor came: nothing follows it in this shard
		begun := false
		var others foreign
		var why *Error
		pace := pacer{op: observe.Scan, since: time.Now()}
		var failure error
		defer c.ended(ctx, observe.Scan, pace.since, &failure)
		during := c.era.Load()
		for n := 0; ; n++ {
			node, more, e := c.scanOnce(ctx, req, rest, n, begun, func(p *keelstatepb.ScanPage) bool {
				n, begun, why = 0, true, nil
				during.saw(req.Incarnation)
				req.Cursor = p.GetCursor()
				last = len(req.Cursor) == 0
				for i, it := range p.GetItems() {
					if limit > 0 {
						if req.Limit--; req.Limit == 0 {
							yield(it, nil)
							return false
						}
					}
					if !yield(it, nil) {
						return false
					}
					p.Items[i] = nil // the page may be long
				}
				pace.since, pace.why = time.Now(), nil
				return true
			})
			if !more {
				return
			}
			if e == nil || last {
				if rest.Lo = keygroup.Group(req.GetRange().GetHi()); req.FilterKey || rest.Empty() {
					return
				}
				req.Cursor, last, n, others = nil, false, -1, nil
				continue
			}
			if g, ok := cursorGroup(req.Cursor, c.topo.Load().table.M()); ok && !req.FilterKey && rest.Contains(g) {
				rest.Lo = g
			}
			c.noteRead(ctx, req.Shard, node, e)
			e.Shard, e.Outcome = req.Shard, OutcomeNotApplied
			again := readAgain(e) || !begun && e.Code == codeIncarnation || turnedAway(e) && !others.everywhere(c, req.Shard, node, e)
			again = again || c.astray(node, e)
			if why = rootCause(why, e); ctx.Err() != nil && again {
				e = expired(ctx.Err(), why)
			}
			if ctx.Err() != nil || !again {
				c.noteIncarnation(e)
				failure = c.withContacts(e)
				yield(nil, failure)
				return
			}
			wait := pace.next(c, n, req.Shard, node, e)
			if !pause(ctx, wait) {
				failure = c.withContacts(expired(ctx.Err(), why))
				yield(nil, failure)
				return
			}
		}
	}
}

// cursorGroup returns the key group that the cursor of a state's scan is in. Version 1
// of a cursor is the version, a tag and an engine key (engine/state/cursor.go).
func cursorGroup(cursor []byte, m int) (keygroup.Group, bool) {
	if len(cursor) < 2 || cursor[0] != 1 {
		return 0, false
	}
	g, _, err := keygroup.CutGroup(cursor[2:], m)
	return g, err == nil
}

// scanOnce runs one stream; begun says that pages have come before. more is false
// when the consumer wants no more.
func (c *Client) scanOnce(ctx context.Context, req *keelstatepb.ScanRequest, rest keygroup.Range, attempt int, begun bool, page func(*keelstatepb.ScanPage) bool) (string, bool, *Error) {
	r, err := c.routeRead(ctx, rest, attempt)
	req.Shard, req.Replica = r.shard, replicaRead(ctx)
	if !req.FilterKey {
		req.Range = &keelstatepb.Range{Lo: uint32(rest.Lo), Hi: uint32(min(rest.Hi, r.rng.Hi))}
	}
	if err != nil {
		return "", true, asError(err)
	}
	n, err := c.node(r.address)
	if err != nil {
		return r.node, true, asError(err)
	}
	n.scans.Add(1)
	defer n.scans.Add(-1)
	req.Epoch, req.MetadataRevision = r.epoch, c.revision.Load()
	if !begun {
		req.Incarnation = r.topo.incarnation
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// Each page has the time of an attempt; what the consumer takes for its items
	// does not count.
	timer := time.AfterFunc(c.opts.attemptTimeout, func() { cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	s, err := keelstatepb.NewStateClient(n.conn).Scan(ctx, req)
	for err == nil {
		var p *keelstatepb.ScanPage
		timer.Reset(c.opts.attemptTimeout)
		p, err = s.Recv()
		timer.Stop()
		if err != nil {
			break
		}
		c.noteRead(ctx, req.Shard, r.node, nil)
		c.sawBarrier(p.GetToken().GetBarrier())
		if !page(p) {
			return r.node, false, nil
		}
	}
	if errors.Is(err, io.EOF) {
		return r.node, true, nil
	}
	if context.Cause(ctx) == context.DeadlineExceeded {
		return r.node, true, deadlineError(context.DeadlineExceeded, OutcomeNotApplied).at(r.address)
	}
	return r.node, true, fromNode(r.address, err)
}

// ScanOptions restrict a scan of a state. The zero value is all of it.
type ScanOptions struct {
	// Namespace restricts the scan to one namespace if it is not nil.
	Namespace *Namespace
	// Limit is the largest number of items, 0 for no limit.
	Limit uint64
	// KeyGroups restricts the scan, for example to those of an Owner.
	KeyGroups KeyGroups
}

// KeyItem is a key of a state.
type KeyItem struct {
	// Key is of the Go types of Dynamic.
	Key       any
	Namespace Namespace
	Group     uint32
	Shard     uint64
}

// ScanItem is an item of a scan: a value, list element, map entry, or result of
// a Reducing or Aggregating state.
type ScanItem struct {
	KeyItem
	// UserKey is set for maps only. UserKey and Value are of the Go types of
	// Dynamic.
	UserKey any
	Value   any
	Null    bool
	Version uint64
}

// ListKeys lists each key and namespace of the state once, over all shards, in
// order of key groups. Each shard is seen at one instant of its own. After an
// error, which comes last, the loop ends.
func (h *handle) ListKeys(ctx context.Context, o ScanOptions) iter.Seq2[KeyItem, error] {
	return func(yield func(KeyItem, error) bool) {
		for it, err := range h.scan(ctx, o, true) {
			if !yield(it.KeyItem, err) || err != nil {
				return
			}
		}
	}
}

// Scan lists all that the state holds, as ListKeys does.
func (h *handle) Scan(ctx context.Context, o ScanOptions) iter.Seq2[ScanItem, error] {
	return h.scan(ctx, o, false)
}

func (h *handle) scan(ctx context.Context, o ScanOptions, keysOnly bool) iter.Seq2[ScanItem, error] {
	return decoded(h.scanItems(ctx, o, keysOnly), func(it shardItem) (ScanItem, error) { return h.item(it.ScanItem, it.shard, keysOnly) })
}

// shardItem is an item of a scan with the shard that it came from.
type shardItem struct {
	*keelstatepb.ScanItem
	shard base.GroupID
}

func (h *handle) scanItems(ctx context.Context, o ScanOptions, keysOnly bool) iter.Seq2[shardItem, error] {
	return func(yield func(shardItem, error) bool) {
		c := h.client
		ctx, cancel := c.bounded(ctx)
		defer cancel()
		groups, err := c.keyGroups(ctx, o.KeyGroups)
		if err != nil {
			yield(shardItem{}, err)
			return
		}
		req := &keelstatepb.ScanRequest{State: h.decl.ID, KeysOnly: keysOnly, Limit: o.Limit}
		if o.Namespace != nil {
			req.FilterNamespace, req.Namespace = true, o.Namespace.toWire()
		}
		for pb, err := range c.scanGroups(ctx, req, groups) {
			if !yield(shardItem{pb, base.GroupID(req.Shard)}, err) {
				return
			}
		}
	}
}

func (h *handle) item(pb *keelstatepb.ScanItem, shard base.GroupID, keysOnly bool) (ScanItem, error) {
	it := ScanItem{KeyItem: KeyItem{Namespace: namespaceOf(pb.GetNamespace()), Group: pb.GetGroup(), Shard: uint64(shard)}}
	var err error
	if it.Key, err = decodeValue(Dynamic(h.decl.KeyType), pb.GetKey()); err != nil || keysOnly {
		return it, err
	}
	e := pb.GetEntry()
	it.Null, it.Version = e.GetNull(), e.GetVersion()
	if h.decl.Kind == KindMap {
		if it.UserKey, err = decodeValue(Dynamic(h.decl.UserKeyType), e.GetUserKey()); err != nil {
			return it, err
		}
	}
	if it.Null {
		return it, nil
	}
	it.Value, err = decodeValue(Dynamic(h.resultType()), e.GetValue())
	return it, err
}

// resultType is the type of what reads of the state return.
func (h *handle) resultType() keygroup.Type {
	if h.decl.Kind == KindAggregating {
		return ResultType(h.decl.Function, h.decl.ValueType)
	}
	return h.decl.ValueType
}
