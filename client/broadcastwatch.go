package keel

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

// watchSilence is after how long a watch gives a node up. Nodes report every second.
const watchSilence = 5 * time.Second

// BroadcastUpdate is one write to a broadcast map, or a full copy of it.
type BroadcastUpdate[K, V any] struct {
	// Revision is where a later Watch resumes.
	Revision Revision
	// Entries were put, and Removed were removed. No key is in both.
	Entries []Entry[K, V]
	Removed []K
	// Full says that Entries is the whole map, and replaces all earlier updates.
	Full bool
	// Cause is why a full copy came in place of changes: ErrCompacted if the history no
	// longer has them, ErrIncarnation after a rollback. It is nil for the first copy of
	// a watch without a revision.
	Cause error
}

// Watch yields every write after a revision, in order and without gaps. With the zero
// Revision it starts with a full copy. It moves to another node when its own fails or
// is cut off, and runs until ctx ends. A revision from before a rollback or from another
// cluster is refused.
//
// If an entry does not fit the codec, its update comes with an ErrCorrupt that names it,
// the entry is among Removed, and the loop may continue. Any other error comes last.
func (b *BroadcastReader[K, V]) Watch(ctx context.Context, after Revision) iter.Seq2[BroadcastUpdate[K, V], error] {
	return func(yield func(BroadcastUpdate[K, V], error) bool) {
		err := b.watch(ctx, after, false, func(page *keelstatepb.BroadcastPage, cause error) bool {
			u, err := b.update(page)
			u.Cause = cause
			onlyProgress := !u.Full && len(page.GetEntries()) == 0
			return onlyProgress || yield(u, err)
		})
		if err != nil {
			yield(BroadcastUpdate[K, V]{}, err)
		}
	}
}

// watch calls deliver, for reports of progress too, until that returns false.
func (b *BroadcastReader[K, V]) watch(ctx context.Context, after Revision, accepted bool, deliver func(page *keelstatepb.BroadcastPage, cause error) bool) error {
	if err := checkName("name", b.state.GetName(), maxNonKeyedName); err != nil {
		return err
	}
	w := &broadcastWatch{client: b.client, state: b.state, after: after, accepted: accepted}
	defer w.hangUp()
	for {
		page, err := w.next(ctx)
		if err != nil {
			return harmless(err)
		}
		if w.after = b.client.sawPosition(page.GetPosition()); !deliver(page, w.cause) {
			return nil
		}
		w.cause = nil
	}
}

// update decodes a page. The error is that of the first entry that does not fit the codecs.
func (b *BroadcastReader[K, V]) update(page *keelstatepb.BroadcastPage) (u BroadcastUpdate[K, V], first error) {
	u = BroadcastUpdate[K, V]{Revision: b.client.sawPosition(page.GetPosition()), Full: page.GetFull()}
	for _, m := range page.GetEntries() {
		e, err := b.decode(m)
		if first = cmp.Or(first, err); err == nil && !m.GetRemoved() {
			u.Entries = append(u.Entries, e)
		} else if key, err := b.keys.Decode(m.GetKey()); err == nil {
			u.Removed = append(u.Removed, key)
		}
	}
	return u, first
}

// joinPages receives all pages of one revision. A part of one is never delivered.
func joinPages(receive func() (*keelstatepb.BroadcastPage, error)) (*keelstatepb.BroadcastPage, error) {
	var entries []*keelstatepb.BroadcastEntry
	for {
		page, err := receive()
		if err != nil {
			return nil, err
		}
		if entries = append(entries, page.GetEntries()...); !page.GetMore() {
			page.Entries = entries
			return page, nil
		}
	}
}

// broadcastWatch is a watch across the streams that it takes.
type broadcastWatch struct {
	client *Client
	state  *keelstatepb.NonKeyedState
	// after is the newest revision delivered; zero asks for a full copy, for cause.
	after Revision
	cause error
	// accepted says that the cluster has taken the caller's revision for one of its own.
	accepted bool

	turn    int // among the client's candidates
	address string
	stream  keelstatepb.NonKeyed_WatchClient
	cancel  context.CancelFunc
	// leaderless counts the stream's latest reports that its node knows no leader.
	leaderless int
}

// next returns the next whole revision or report of progress.
func (w *broadcastWatch) next(ctx context.Context) (*keelstatepb.BroadcastPage, error) {
	c := w.client
	for failures := 0; ; failures++ {
		page, err := joinPages(func() (*keelstatepb.BroadcastPage, error) { return w.receive(ctx) })
		if err == nil {
			w.accepted = true
			w.leaveIfCutOff(page)
			return page, nil
		}
		w.hangUp()
		switch e := fromNode(w.address, err); {
		case c.ctx.Err() != nil:
			return nil, newError(ErrClosed, OutcomeNotApplied, "")
		case ctx.Err() != nil:
			return nil, deadlineError(ctx.Err(), OutcomeNotApplied)
		case errors.Is(e, ErrCompacted), errors.Is(e, ErrIncarnation) && (w.accepted || w.after.Number == 0):
			w.after, w.cause = Revision{}, e
		case e.Outcome == OutcomeNotApplied && !e.Retryable && !errors.Is(e, ErrDeadline) && (!turnedAway(e) || failures >= len(c.candidates())):
			return nil, tooOld(e)
		default:
			w.turn++
		}
		if failures > 0 {
			pause(ctx, c.opts.backoff(failures/len(c.candidates())))
		}
	}
}

// leaveIfCutOff moves on after two reports without a leader; one may be an election.
func (w *broadcastWatch) leaveIfCutOff(page *keelstatepb.BroadcastPage) {
	if !page.GetLeaderless() {
		w.leaderless = 0
	} else if w.leaderless++; w.leaderless == 2 {
		w.hangUp()
		w.turn++
	}
}

// receive returns the next page, from a new stream if there is none.
func (w *broadcastWatch) receive(ctx context.Context) (page *keelstatepb.BroadcastPage, err error) {
	if w.stream == nil {
		ctx, w.cancel = context.WithCancel(ctx)
	}
	silence := time.AfterFunc(watchSilence, w.cancel)
	if w.stream == nil {
		err = w.open(ctx)
	}
	if err == nil {
		page, err = w.stream.Recv()
	}
	if !silence.Stop() {
		return nil, newError(ErrUnavailable, OutcomeNotApplied, "the node is silent")
	}
	return page, err
}

func (w *broadcastWatch) open(ctx context.Context) error {
	candidates := w.client.candidates()
	w.address = candidates[w.turn%len(candidates)]
	n, err := w.client.node(w.address)
	if err != nil {
		return err
	}
	req := &keelstatepb.WatchBroadcastRequest{State: w.state, After: w.after.message(), Freshness: w.client.freshness(nil)}
	w.stream, err = keelstatepb.NewNonKeyedClient(n.conn).Watch(ctx, req)
	return err
}

func (w *broadcastWatch) hangUp() {
	if w.cancel != nil {
		w.cancel()
	}
	w.stream, w.cancel, w.leaderless = nil, nil, 0
}
