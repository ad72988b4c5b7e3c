package keel

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

// accumulator is what was read from a state with a user function.
type accumulator[T any] struct {
	Item[T]
	eventTime time.Time // zero without a TTL in event time
}

// updateAccumulators reads a key in several namespaces and commits what plan makes of
// them, if none has changed. It starts again only when the shard has refused the write.
// A lost answer is resolved by the session, which sends the same request again.
func updateAccumulators[T any](ctx context.Context, turns *keyTurns, key any, cells []*Value[T], plan func([]accumulator[T]) ([]Mutation, error)) (Token, error) {
	c, cl := cells[0].client, cells[0].cell(key)
	if cl.err != nil {
		return Token{}, cl.err
	}
	// A stale read could show nothing to write, and no condition would check that.
	ctx, cancel := c.bounded(atLeader(ctx))
	defer cancel()
	if c.interceptor(ctx) != nil { // the consumer checks what was read
		read, err := readAccumulators(ctx, key, cells)
		var ops []Mutation
		if err == nil {
			ops, err = plan(read)
		}
		if err == nil {
			_, err = c.Batch().Add(ops...).Commit(ctx)
		}
		return Token{}, err
	}
	release, err := turns.take(ctx, string(cl.key))
	if err != nil {
		return Token{}, err
	}
	defer release()
	refused := make([]uint64, len(cells))
	for conflicts := 0; ; {
		read, err := readAccumulators(ctx, key, cells)
		if err != nil {
			return Token{}, err
		}
		b := c.Batch()
		for i, v := range cells {
			// A version that was refused and is read again has expired, in a state
			// that returns expired values.
			if read[i].Found = read[i].Found && read[i].Version != refused[i]; read[i].Found {
				b.Require(v.IfVersion(key, read[i].Version))
			} else {
				b.Require(v.IfAbsent(key))
			}
		}
		ops, err := plan(read)
		if err != nil {
			return Token{}, err
		}
		if len(ops) == 0 {
			return read[0].Token, nil
		}
		res, err := b.Add(ops...).Commit(ctx)
		e, failed := errors.AsType[*Error](err)
		if !failed || e.Code != codePrecondition || e.Outcome != OutcomeNotApplied || e.Ordinal < 0 || e.Ordinal >= len(cells) {
			return res.Token(), err
		}
		refused[e.Ordinal] = 0
		if read[e.Ordinal].Found {
			refused[e.Ordinal] = read[e.Ordinal].Version
		}
		// Every other retry is immediate. It starts level with the winner's next call,
		// while one after a pause mostly finds a busy writer's request under way.
		if conflicts++; conflicts%2 == 0 && !pause(ctx, c.opts.backoff(conflicts/2-1)) {
			e := deadlineError(ctx.Err(), OutcomeNotApplied)
			e.Hint = fmt.Sprintf("other writers changed the key %d times; retry, or give each key one writer", conflicts)
			return Token{}, e
		}
	}
}

func readAccumulators[T any](ctx context.Context, key any, cells []*Value[T]) ([]accumulator[T], error) {
	b := cells[0].client.ReadBatch()
	answers, read := make([]*keelstatepb.Answer, len(cells)), make([]accumulator[T], len(cells))
	for i, v := range cells {
		cl := v.cell(key)
		b.add(cl, v.query(&cl, keelstatepb.QueryKind_QUERY_KIND_ACCUMULATOR), func(a *keelstatepb.Answer, t Token, _ error) {
			answers[i], read[i].Token = a, t
		})
	}
	err := b.Do(ctx)
	if err != nil {
		return nil, err
	}
	for i, a := range answers {
		if read[i].Item, err = itemOf(cells[i].codec, a, read[i].Token); err != nil {
			return nil, err
		}
		if a.EventTimeMs != nil {
			read[i].eventTime = time.UnixMilli(int64(a.GetEventTimeMs()))
		}
	}
	return read, nil
}

// keyTurns queues the goroutines that update one key through one handle, which would
// otherwise make each other's writes fail.
type keyTurns struct {
	mu   sync.Mutex
	keys map[string]*keyTurn
}

type keyTurn struct {
	held  chan struct{}
	users int
}

func (k *keyTurns) take(ctx context.Context, key string) (release func(), err error) {
	k.mu.Lock()
	t := k.keys[key]
	if t == nil {
		t = &keyTurn{held: make(chan struct{}, 1)}
		k.keys[key] = t
	}
	t.users++
	k.mu.Unlock()
	leave := func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		if t.users--; t.users == 0 {
			delete(k.keys, key)
		}
	}
	select {
	case t.held <- struct{}{}:
		return func() { <-t.held; leave() }, nil
	case <-ctx.Done():
		leave()
		return nil, deadlineError(ctx.Err(), OutcomeNotApplied)
	}
}
