package txn

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/intercept"
	"github.com/keelstate/keelstate/keygroup"
)

var errEnded = misuse("the function has returned; use its context only while it runs")

func misuse(format string, args ...any) error {
	return keel.NewError(keel.ErrInvalid, keel.OutcomeNotApplied, "", fmt.Sprintf(format, args...))
}

// call is the context of one task, and its intercept.Call.
type call struct {
	context.Context
	runner  *Runner
	routine *routine
	key     *Key
	task    *Task

	// mu lets goroutines of the function take turns. It is held while the routine waits.
	mu  sync.Mutex
	err error
}

func (c *call) Value(key any) any {
	if key == (intercept.Key{}) {
		return c
	}
	return c.Context.Value(key)
}

func (c *call) Cluster() string { return c.runner.Cluster }

// do runs f unless the function has failed or returned, and makes it fail with f.
func (c *call) do(f func() error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.err = f()
	}
	return c.err
}

func (c *call) Fail(err error) error { return c.do(func() error { return err }) }

func (c *call) end(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	err, c.err = cmp.Or(err, c.err), errEnded
	return err
}

// view returns nil for another key than the task's, and for a kind of state that has no part in transactions.
func (c *call) view(state uint32, key []byte) (*view, error) {
	if !bytes.Equal(key, c.key.bytes) {
		return nil, nil
	}
	if v := c.key.viewOf(state); v != nil {
		return v, nil
	}
	d, err := c.runner.Host.Declaration(c.Context, state)
	if err != nil {
		c.runner.failure = cmp.Or(c.runner.failure, err)
		return nil, err
	}
	if d.KeyType != c.runner.KeyType || d.Kind == keel.KindBranched || d.Kind == keel.KindJob {
		return nil, nil
	}
	v := &view{Declaration: d, key: c.key}
	c.key.views = append(c.key.views, v)
	return v, nil
}

func (c *call) Write(m *pb.Mutation) error {
	return c.do(func() error {
		v, err := c.view(m.State, m.Key)
		switch {
		case err != nil:
			return err
		case v == nil, len(m.Records) > 0, m.Op == pb.MutationOp_MUTATION_OP_WATERMARK:
			return misuse("a function writes only under the key of its record or timer, and not to a join or " +
				"branched state; for another key, produce to a topic that has it, and consume that")
		case m.Op == pb.MutationOp_MUTATION_OP_TIMER_CONSUME:
			return misuse("a timer is consumed together with its function's writes; leave ConsumeOp out")
		case m.Op == pb.MutationOp_MUTATION_OP_TIMER_SET && !c.runner.Timers.Has(m.State):
			return misuse("the timers %s/%s would never fire; give them a function in OnTimer", v.Keyspace, v.Name)
		case m.Op == pb.MutationOp_MUTATION_OP_TIMER_SET:
			m.Partition = c.task.Partition
		case v.inEventTime():
			m.EventTimeMs = cmp.Or(m.EventTimeMs, c.task.TimeMs)
		}
		v.write(m)
		return nil
	})
}

func (c *call) Read(g keygroup.Group, q *pb.Query) (a *pb.Answer, err error) {
	err = c.do(func() error {
		v, err := c.view(q.State, q.Key)
		switch {
		case err != nil:
		case v == nil:
			a, err = c.fetch(g, q)
		default:
			a, err = c.readOwn(v, q)
		}
		return err
	})
	return a, err
}

func (c *call) Pages(g keygroup.Group, first *pb.Query, f func(*pb.Answer) bool) error {
	var a *pb.Answer
	for writes := -1; a == nil || f(a) && len(a.Next) > 0; {
		q := proto.CloneOf(first)
		q.Cursor = a.GetNext()
		err := c.do(func() error {
			v, err := c.view(q.State, q.Key)
			if v != nil {
				if writes < 0 {
					writes = len(v.writes)
				}
				a, err = c.readTentative(v, q, writes)
			} else if err == nil {
				a, err = c.fetch(g, q)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// fetch lets the other keys run until all of them wait too.
func (c *call) fetch(g keygroup.Group, q *pb.Query) (*pb.Answer, error) {
	r, co := c.runner, c.routine
	co.read, r.waiting = intercept.Read{Group: g, Query: q}, append(r.waiting, co)
	co.yield(struct{}{})
	if r.failure != nil {
		return nil, r.failure
	}
	return co.read.Answer, nil
}
