package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/proposer"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

// takeOffice proposes Init, if the shard was never founded, and TermStart, and
// waits until they are applied (CL3).
func (r *Replica) takeOffice(ctx context.Context, raftNode *raft.Raft, _ uint64) (uint64, error) {
	// Everything before is applied after a barrier: whether the shard was
	// founded is then known.
	if err := r.AwaitIn(ctx, raftNode.Barrier(raftgroup.EnqueueTimeout)); err != nil {
		return 0, raftgroup.Classify(err)
	}
	if r.machine.Header().M == 0 {
		init, err := r.initCommand()
		if err != nil {
			return 0, err
		}
		if _, err := r.Command(ctx, raftfsm.AppendInit(nil, init)); err != nil {
			return 0, fmt.Errorf("founding %s: %w", r.ID, err)
		}
	}
	out, err := r.Command(ctx, raftfsm.AppendTermStart(nil, r.machine.Header().ClockMs))
	failpoint.Hit("cluster.office.term-start-applied")
	if err != nil {
		return 0, fmt.Errorf("starting a term of %s: %w", r.ID, err)
	}
	return out.ClockMs, ctx.Err()
}

func (r *Replica) initCommand() (raftfsm.Init, error) {
	v, err := r.host.View()
	if err != nil {
		return raftfsm.Init{}, err
	}
	rec, c := v.Shard(r.ID), v.Cluster()
	if rec == nil || c == nil {
		return raftfsm.Init{}, base.ErrNotReady
	}
	return raftfsm.Init{Group: r.ID, Range: r.rng, M: c.KeyGroups, Epoch: rec.Epoch, Birth: rec.Birth, Incarnation: c.Incarnation,
		Sequence: c.Recovery.Sequence}, nil
}

// Command proposes one command of the leader's own and waits for its outcome, no
// longer than ctx.
func (r *Replica) Command(ctx context.Context, cmd []byte) (*raftfsm.Outcome, error) {
	timeout := raftgroup.EnqueueTimeout
	if at, ok := ctx.Deadline(); ok {
		timeout = max(1, min(timeout, time.Until(at))) // 0 would be for ever
	}
	f := r.Raft.Apply(cmd, timeout)
	if err := r.AwaitIn(ctx, f); err != nil {
		return nil, raftgroup.Classify(err)
	}
	out, ok := f.Response().(*raftfsm.Outcome)
	if !ok {
		return nil, base.ErrInternal
	}
	return out, out.Err
}

// propose is the proposer's way into Raft.
func (r *Replica) propose(entry []byte, timeout time.Duration) raft.ApplyFuture {
	return r.Raft.Apply(entry, timeout)
}

// stampEntry gives the proposer the stamp of an entry.
func (r *Replica) stampEntry() (uint64, error) {
	o, err := r.Leading()
	if err != nil {
		return 0, err
	}
	return o.Clock.NowMs(), nil
}

// Healthy refuses what a damaged replica must not serve.
func (r *Replica) Healthy() error {
	if why := r.damage.Load(); why != nil {
		id := r.ID
		return &base.Error{Cause: base.ErrDamaged, Group: &id, Ordinal: -1, Hint: *why}
	}
	return nil
}

// Submit validates a write as its leader and queues it. done is called exactly
// once, maybe before submit returns.
func (r *Replica) Submit(ctx context.Context, route Route, req *raftfsm.Request, done func(raftfsm.Result)) {
	w, err := r.admit(ctx, route, req)
	if err != nil {
		r.metrics.Refused(err)
	} else {
		w.Done = done
		r.countWrites(req)
		err = r.writes.Submit(w) // it counts what it refuses
	}
	if err != nil {
		done(raftfsm.Result{Err: r.detailed(err)})
	}
}

// admit refuses early what apply would refuse, and encodes the rest.
func (r *Replica) admit(ctx context.Context, route Route, req *raftfsm.Request) (w proposer.Write, err error) {
	if err := r.Healthy(); err != nil {
		return w, err
	}
	if _, err := r.Leading(); err != nil {
		return w, err
	}
	if err := r.checkRecovered(route); err != nil {
		return w, err
	}
	if err := r.machine.CheckIncarnation(req); err != nil {
		return w, err // before its session, which ended with the incarnation
	}
	if err := r.host.RefuseWrite(req); err != nil {
		return w, err
	}
	v, err := r.host.View()
	if err != nil {
		return w, err
	}
	if !r.knows(v, req) && v.Revision() < route.MetadataRevision {
		if v, err = r.host.WaitView(ctx, route.MetadataRevision); err != nil {
			return w, err
		}
	}
	if req.Session != 0 && !v.SessionAlive(req.Session) {
		return w, &base.Error{Cause: base.ErrSessionEnded, Field: "session", Ordinal: -1,
			Hint: fmt.Sprintf("session %d has ended or its lease ran out; open a new one, and treat its open requests as unknown", req.Session)}
	}
	if err := declaredStates(v, req); err != nil {
		return w, err
	}
	if err := r.declare(ctx, v, req); err != nil {
		return w, err
	}
	if err := r.backup.SeeBarrier(ctx, req.BarrierSeen); err != nil {
		return w, err
	}
	if err := r.fillGroups(req); err != nil {
		return w, err
	}
	if err := r.stampWrite(v, req); err != nil {
		return w, err
	}
	if err := r.machine.CheckRequest(req); err != nil {
		return w, err
	}
	w.Revision = v.Revision()
	w.Mutations, w.Items = len(req.Mutations)+len(req.Preconditions), len(req.Ownership.Positions)
	for i := range req.Mutations {
		m := &req.Mutations[i]
		w.Items += len(m.Elements) + len(m.Entries) + len(m.Sources)
		if m.Op == state.OpMergeAccumulator {
			if err := v.RequireVersion(meta.VersionRescale, "importing an accumulator"); err != nil {
				return w, err
			}
		}
		if m.Op == state.OpBranch && branch.ActionOf(m.Value) == branch.Copy {
			if err := v.RequireVersion(meta.Version5, "copying a mark"); err != nil {
				return w, err
			}
		}
		if m.Op >= state.OpMapRemoveRange {
			if err := v.RequireVersion(meta.Version4, "removing a range or trimming a list"); err != nil {
				return w, err
			}
		}
	}
	if err := checkPartitionVersion(v, req); err != nil {
		return w, err
	}
	if req, err = joinsForVersion(v, req); err != nil {
		return w, err
	}
	w.Encoded, err = raftfsm.AppendRequest(nil, req)
	return w, err
}

// knows says whether everything that the request names is in the metadata.
func (r *Replica) knows(v *meta.View, req *raftfsm.Request) bool {
	if req.Session != 0 && !v.SessionAlive(req.Session) {
		return false
	}
	last := engine.MetaFamily
	for id := range req.States() {
		if (id != last || id == engine.MetaFamily) && v.StateByID(uint32(id)) == nil {
			return false
		}
		last = id
	}
	return true
}

// declaredStates refuses states that this copy of the metadata, which is at
// least as new as the client's, does not have: never declared, or dropped.
func declaredStates(v *meta.View, req *raftfsm.Request) error {
	if job := req.Ownership.Job; job != 0 && v.StateByID(job) == nil {
		return &base.Error{Cause: base.ErrUndeclared, Field: "ownership.job", Ordinal: -1,
			Hint: fmt.Sprintf("no job has id %d; if it was dropped, its positions are gone, so stop this worker", job)}
	}
	for i := range req.Preconditions {
		if id := req.Preconditions[i].State; v.StateByID(uint32(id)) == nil {
			return fieldError(Undeclared(id), fmt.Sprintf("preconditions[%d]", i), i)
		}
	}
	for i := range req.Mutations {
		if id := req.Mutations[i].State; v.StateByID(uint32(id)) == nil {
			o := req.Mutations[i].Ordinal
			return fieldError(Undeclared(id), fmt.Sprintf("mutations[%d]", o), int(o))
		}
	}
	return nil
}

// Undeclared is the error for a state id that the metadata does not have.
func Undeclared(id engine.FamilyID) error {
	return &base.Error{Cause: base.ErrUndeclared, Field: "state", Ordinal: -1, Hint: fmt.Sprintf("no state has id %d; declare it first", id)}
}

// declare makes sure that the shard's own log declares the states that the
// request names (W1), proposing the declarations that are missing.
func (r *Replica) declare(ctx context.Context, v *meta.View, req *raftfsm.Request) error {
	h := r.machine.Header()
	if lacksAny(h, v, req) || r.lacksFeed(h, v, req) {
		return r.declareAll(ctx, v)
	}
	return nil
}

// declareAll proposes every declared state that the shard does not know yet.
func (r *Replica) declareAll(ctx context.Context, v *meta.View) error {
	select {
	case r.declaring <- struct{}{}:
		defer func() { <-r.declaring }()
	case <-ctx.Done():
		return fmt.Errorf("declaring states in %s: %w: %w", r.ID, base.ErrNotReady, ctx.Err())
	}
	h := r.machine.Header()
	var decls []state.Declaration
	changes := false
	for _, d := range v.States() {
		if lacks(h, d) {
			changes = changes || d.TTL.Version > 1
			sd, err := StateDeclaration(d)
			if err != nil {
				return err
			}
			decls = append(decls, sd)
		}
	}
	if len(decls) == 0 {
		return nil
	}
	if changes { // what has expired by now under the old TTL stays expired
		if err := r.feeding.refreshes.Acquire(ctx, allRefreshes); err != nil {
			return fmt.Errorf("declaring states in %s: %w: %w", r.ID, base.ErrNotReady, err)
		}
		defer r.feeding.refreshes.Release(allRefreshes)
		if err := r.freshenClock(ctx, 0); err != nil {
			return err
		}
	}
	if _, err := r.Command(ctx, raftfsm.AppendDeclare(nil, decls)); err != nil {
		return fmt.Errorf("declaring states in %s: %w: %w", r.ID, base.ErrNotReady, err)
	}
	return nil
}

// fillGroups computes the key group of every key from its declared type.
func (r *Replica) fillGroups(req *raftfsm.Request) error {
	h := r.machine.Header()
	for i := range req.Preconditions {
		p := &req.Preconditions[i]
		g, err := groupOf(h, p.State, p.Key)
		if err != nil {
			return fieldError(err, fmt.Sprintf("preconditions[%d]", i), i)
		}
		p.Group = g
	}
	for i := range req.Mutations {
		m := &req.Mutations[i]
		if m.Op == state.OpWatermark {
			m.Group = h.Range.Lo
			continue
		}
		if m.Op.OfGroup() && int(m.Group) < h.M {
			continue
		}
		if m.Op.OfGroup() {
			return fieldError(base.Invalid("key_group", fmt.Sprintf("use one below %d", h.M)), fmt.Sprintf("mutations[%d]", m.Ordinal), int(m.Ordinal))
		}
		g, err := groupOf(h, m.State, m.Key)
		if err != nil {
			return fieldError(err, fmt.Sprintf("mutations[%d]", m.Ordinal), int(m.Ordinal))
		}
		m.Group = g
	}
	return nil
}

func groupOf(h *raftfsm.Header, id engine.FamilyID, key []byte) (keygroup.Group, error) {
	d := h.Declaration(id)
	if d == nil {
		return 0, Undeclared(id)
	}
	hash, err := keygroup.HashCode(d.KeyType, key)
	if err != nil {
		return 0, &base.Error{Cause: base.ErrInvalid, Field: "key", Ordinal: -1, Hint: err.Error()}
	}
	return keygroup.GroupOf(hash, h.M), nil
}

// fieldError puts a path in front of the field that err names.
func fieldError(err error, path string, ordinal int) error {
	var e *base.Error
	if !errors.As(err, &e) {
		return err
	}
	c := *e
	c.Ordinal = ordinal
	c.Field = path
	if e.Field != "" {
		c.Field = path + "." + e.Field
	}
	return &c
}

// detailed gives an error the shard's name and the leader's.
func (r *Replica) detailed(err error) *base.Error {
	e := *raftgroup.AsError(err)
	id := r.ID
	e.Group = &id
	if e.LeaderHint == "" && errors.Is(e.Cause, base.ErrNotLeader) {
		e.LeaderHint = r.LeaderNode()
	}
	return &e
}

// StateDeclaration converts a declaration of the metadata for the shards.
func StateDeclaration(d *meta.Declaration) (state.Declaration, error) {
	kind, err := state.ParseKind(d.Kind)
	if err != nil {
		return state.Declaration{}, fmt.Errorf("reading declaration %s/%s: %w", d.Keyspace, d.Name, err)
	}
	out := state.Declaration{ID: engine.FamilyID(d.ID), Keyspace: d.Keyspace, Name: d.Name, Kind: kind,
		Function: d.Function, CodecVersion: uint16(d.CodecVersion), TTL: d.TTL}
	for _, t := range []struct {
		text string
		to   *keygroup.Type
	}{{d.KeyType, &out.KeyType}, {d.UserKeyType, &out.UserKeyType}, {d.ValueType, &out.ValueType}} {
		if t.text == "" {
			continue
		}
		if *t.to, err = keygroup.ParseType(t.text); err != nil {
			return state.Declaration{}, fmt.Errorf("reading declaration %s/%s: %w", d.Keyspace, d.Name, err)
		}
	}
	return out, nil
}

// lacks says whether the shard has yet to log a declaration or its newest TTL.
func lacks(h *raftfsm.Header, d *meta.Declaration) bool {
	if d == nil {
		return false
	}
	have := h.Declaration(engine.FamilyID(d.ID))
	return have == nil || have.TTL.Version < d.TTL.Version
}

// lacksAny is lacks for the states of a request.
func lacksAny(h *raftfsm.Header, v *meta.View, req *raftfsm.Request) bool {
	last := engine.MetaFamily
	for id := range req.States() {
		if id != last && lacks(h, v.StateByID(uint32(id))) {
			return true
		}
		last = id
	}
	return false
}

// countWrites counts the mutations of an admitted request by key group.
func (r *Replica) countWrites(req *raftfsm.Request) {
	recorder, keyGroups := r.node.opts.Metrics.Activity, r.machine.Header().M
	for i := range req.Mutations {
		if m := &req.Mutations[i]; m.Op != state.OpWatermark && !m.Op.OfGroup() {
			recorder.Write(int(m.Group), keyGroups)
		}
	}
}

// SubmitWouldWait says whether Submit may block before it queues this write.
func (r *Replica) SubmitWouldWait(route Route, req *raftfsm.Request) bool {
	v, err := r.host.View()
	if err != nil {
		return false
	}
	h := r.machine.Header()
	if o := r.Office.Load(); lacksAny(h, v, req) || r.lacksFeed(h, v, req) || o != nil && !o.ClockPoll.Done.Load() && r.needsClock(h, v, req) {
		return true
	}
	return req.BarrierSeen > h.Barrier || v.Revision() < route.MetadataRevision && !r.knows(v, req)
}
