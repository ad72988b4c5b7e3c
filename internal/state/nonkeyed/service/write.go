package service

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
)

const (
	// maxForwarded leaves most of a connection's calls to the metadata.
	maxForwarded = 8
	// maxQueuedBytes bounds the writes that wait in a queue; each counts at least
	// queueEntryBytes.
	maxQueuedBytes  = 16 << 20
	queueEntryBytes = 16 << 10
	// writeTimeout bounds a write whose caller has no deadline.
	writeTimeout = 10 * time.Second
)

// queue lets a fixed number of writes run, and a bounded amount wait.
type queue struct {
	running chan struct{}
	waiting atomic.Int64 // bytes
}

func newQueue(running int) *queue { return &queue{running: make(chan struct{}, running)} }

func (q *queue) enter(ctx context.Context, bytes int) error {
	n := int64(max(bytes, queueEntryBytes))
	defer q.waiting.Add(-n)
	if q.waiting.Add(n) <= maxQueuedBytes {
		select {
		case q.running <- struct{}{}:
			return nil
		case <-ctx.Done():
		}
	}
	return &base.Error{Cause: base.ErrOverloaded, Ordinal: -1, RetryAfter: 50 * time.Millisecond,
		Hint: "too many writes of broadcast and operator state are waiting; put more entries into one write"}
}

func (q *queue) leave() { <-q.running }

// Write applies a write at the leader. It returns once this node's copy shows it too,
// unless the node lags by more than catchUpWait.
func (s *Service) Write(ctx context.Context, w *nonkeyed.Write) (Position, error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	if err := w.Validate(); err != nil {
		return Position{}, err
	}
	if _, err := s.View(ctx, Freshness{}); err != nil { // an older leader could not say why it refuses
		return Position{}, err
	}
	p, err := s.forward(ctx, w)
	if err == nil {
		_ = s.catchUp(ctx, p.Revision) // the write stands, and reads that name it wait
	}
	return p, err
}

func (s *Service) forward(ctx context.Context, w *nonkeyed.Write) (p Position, err error) {
	msg, err := json.Marshal(w)
	if err != nil {
		return p, err
	}
	if err := s.forwarding.enter(ctx, len(msg)); err != nil {
		return p, err
	}
	defer s.forwarding.leave()
	answer, err := s.group.AtLeader(ctx, msg)
	if err == nil {
		err = json.Unmarshal(answer, &p)
	}
	return p, err
}

// Serve applies a forwarded write at the leader.
func (s *Service) Serve(ctx context.Context, msg []byte) ([]byte, error) {
	var w nonkeyed.Write
	if err := json.Unmarshal(msg, &w); err != nil {
		return nil, base.Invalid("write", err.Error())
	}
	if err := errors.Join(w.Validate(), s.group.Admit(w.Adds())); err != nil {
		return nil, err
	}
	before, err := s.group.View()
	if err != nil {
		return nil, err
	}
	settle, err := s.charge(before, &w)
	if err != nil {
		return nil, err
	}
	if err := s.proposing.enter(ctx, len(msg)); err != nil {
		settle(false)
		return nil, err
	}
	// A caller that gives up must not free the turn while its entry is in flight.
	inFlight, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTimeout)
	defer cancel()
	rev, err := s.commit(inFlight, &w)
	replayed := err == nil && rev <= before.Revision()
	settle(!replayed && base.OutcomeOf(err) != base.OutcomeNotApplied)
	if err == nil && s.proposing.waiting.Load() == 0 { // else the next write tells the followers
		s.group.Publish()
	}
	s.proposing.leave()
	if err != nil {
		return nil, err
	}
	p, err := s.positionAt(rev)
	if err != nil {
		return nil, err
	}
	return json.Marshal(p)
}

// commit builds the write from the local copy, whose age the transaction's conditions
// check. A refusal has no conditions, so it counts only from a linearizable view.
func (s *Service) commit(ctx context.Context, w *nonkeyed.Write) (base.Revision, error) {
	v, err := s.group.View()
	for confirmed := false; err == nil; confirmed = true {
		txn, first, refusal := w.Txn(v)
		if first != 0 || refusal != nil && confirmed {
			return first, refusal
		}
		if !meta.Empty(txn) {
			if res, err := s.group.Propose(ctx, txn); err != nil || res.Succeeded {
				return res.Revision, err
			}
		}
		v, err = s.group.Sync(ctx)
	}
	return 0, fmt.Errorf("writing %q: %w", w.State.Name, err)
}
