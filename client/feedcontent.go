package keel

import (
	"cmp"
	"context"
	"sort"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/keygroup"
)

// The content with which a feed reader begins. A key group is read from one instant, and its
// changes follow from that instant's sequence. If a scan breaks, its key group starts over. So pages
// end between key groups where they can, or a reader that often resumes would never get past one.

const (
	// maxHeldBytes is how much of a key group's content may wait for the rest of it.
	maxHeldBytes = 4 << 20
	// changeBytes is what a change counts besides its data.
	changeBytes = 48
)

// heldContent is what a scan has read and not yet sent.
type heldContent struct {
	changes []*keelstatepb.Change
	bytes   int
}

func (h *heldContent) add(changes []*keelstatepb.Change) {
	h.changes = append(h.changes, changes...)
	for _, c := range changes {
		h.bytes += changeBytes + len(c.Key) + len(c.Namespace) + len(c.UserKey) + len(c.Value)
	}
}

// readContent returns the runs once none lacks its content.
func (r *feedReader) readContent(ctx context.Context, runs feed.Runs) (feed.Runs, error) {
	select {
	case r.scanning <- struct{}{}:
		defer func() { <-r.scanning }()
	case <-ctx.Done():
		return nil, deadlineError(ctx.Err(), OutcomeNotApplied)
	}
	ctx = atLeader(ctx)
	rest := groupsOf(runs)
	for failures := 0; !rest.Empty(); {
		// This finds a leader, and has it log the feed before the scan's instant.
		_, _, err := r.poll(ctx, keelstatepb.FeedStart_FEED_START_NOW, feed.Runs{runOf(rest, 0, 0)}, false)
		if err != nil {
			return nil, err
		}
		before := rest.Lo
		e := r.scanContent(ctx, &runs, &rest)
		switch {
		case e == nil:
		case e.Code == codeIncarnation:
			return nil, feed.Expired(feed.RolledBack)
		case rest.Lo > before && readAgain(e):
			failures = 0
		case !readAgain(e) || failures == maxContentFailures || !pause(ctx, r.opts.backoff(failures)):
			return nil, e
		default:
			failures++
		}
	}
	return runs, nil
}

// maxContentFailures is how often in a row the scan of one key group may break.
const maxContentFailures = 20

// scanContent sends the content of the first key groups of rest, and takes them out of it.
func (r *feedReader) scanContent(ctx context.Context, runs *feed.Runs, rest *KeyGroups) *Error {
	op := keelstatepb.ChangeOp_CHANGE_OP_SET
	switch r.decl.Kind {
	case KindList:
		op = keelstatepb.ChangeOp_CHANGE_OP_APPEND
	case KindMap:
		op = keelstatepb.ChangeOp_CHANGE_OP_PUT
	}
	req := &keelstatepb.ScanRequest{State: r.decl.ID, Expiry: true, Incarnation: r.start.Incarnation}
	first := true
	var held heldContent
	var unreadable *Error
	_, more, e := r.scanOnce(ctx, req, *rest, 0, true, func(p *keelstatepb.ScanPage) bool {
		var changes []*keelstatepb.Change
		scanned, sequence := KeyGroups{Lo: rest.Lo, Hi: keygroup.Group(req.Range.Hi)}, p.GetToken().GetSequence()
		if first {
			held.changes, first = resets(runs, scanned), false
		}
		for _, it := range p.GetItems() {
			c := &keelstatepb.Change{Op: op, KeyGroup: it.GetGroup(), Sequence: sequence, Key: it.GetKey(), UserKey: it.GetEntry().GetUserKey(),
				Value: it.GetEntry().GetValue(), Null: it.GetEntry().GetNull(), ExpiresMs: it.ExpiresMs}
			if it.GetNamespace() != nil {
				c.Namespace = nonNil(it.GetNamespace().GetValue())
			}
			changes = append(changes, c)
		}
		if rest.Lo = scanned.Hi; len(p.GetCursor()) > 0 {
			var ok bool
			if rest.Lo, ok = cursorGroup(p.GetCursor(), r.topo.Load().table.M()); !ok || !scanned.Contains(rest.Lo) {
				unreadable = newError(ErrUnsupported, OutcomeNotApplied, "the node's scan has a cursor that this client does not know; upgrade it")
				return false
			}
		}
		end, next := len(changes), feed.Partial
		if rest.Lo > scanned.Lo {
			end = sort.Search(end, func(i int) bool { return changes[i].KeyGroup >= uint32(rest.Lo) })
			next = feed.Unread
		}
		if held.add(changes[:end]); next == feed.Partial && held.bytes < maxHeldBytes {
			return true
		}
		part := feedPart{changes: held.changes}
		held = heldContent{}
		held.add(changes[end:])
		part.runs = part.runs.Add(runOf(KeyGroups{Lo: scanned.Lo, Hi: rest.Lo}, feed.Following, sequence))
		part.runs = part.runs.Add(runOf(KeyGroups{Lo: rest.Lo, Hi: min(rest.Lo+1, scanned.Hi)}, next, 0))
		part.runs = part.runs.Add(runOf(KeyGroups{Lo: rest.Lo + 1, Hi: scanned.Hi}, feed.Unread, 0))
		*runs = runs.With(part.runs)
		return r.send(ctx, part)
	})
	if !more {
		return cmp.Or(unreadable, deadlineError(ctx.Err(), OutcomeNotApplied))
	}
	return e
}

// resets returns a reset for each of the key groups whose content was sent in part.
func resets(runs *feed.Runs, groups KeyGroups) (changes []*keelstatepb.Change) {
	for _, run := range runs.Within(uint32(groups.Lo), uint32(groups.Hi)) {
		for g := run.Lo; g < run.Hi && run.Phase == feed.Partial; g++ {
			changes = append(changes, &keelstatepb.Change{KeyGroup: g})
		}
	}
	return changes
}
