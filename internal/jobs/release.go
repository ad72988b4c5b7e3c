package jobs

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/jobs/flinkfmt"
	"github.com/keelstate/keelstate/internal/net/leaders"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/raftfsm"
)

// callsPerEntry bounds the partitions of one log entry, during which a shard's other writes wait.
const callsPerEntry = 128

// release names marks by the id of their state and their own.
type release struct {
	Incarnation base.Incarnation           `json:"incarnation"`
	Marks       map[uint32]map[string]bool `json:"marks"`
}

func (r *release) add(d *meta.Declaration, mark string) {
	if d == nil {
		return // it was dropped, with its marks
	}
	if r.Marks[d.ID] == nil {
		r.Marks[d.ID] = map[string]bool{}
	}
	r.Marks[d.ID][mark] = true
}

// split returns releases that each fit a call between nodes.
func (r *release) split() (parts []*release) {
	for state, marks := range r.Marks {
		for ids := range slices.Chunk(slices.Collect(maps.Keys(marks)), partBytes/(branch.MaxIDBytes+len(`"":true,`))) {
			some := map[string]bool{}
			for _, id := range ids {
				some[id] = true
			}
			parts = append(parts, &release{r.Incarnation, map[uint32]map[string]bool{state: some}})
		}
	}
	return parts
}

// apply releases the marks in all partitions of one shard (JB2). It closes the view.
func (r *release) apply(shard Shard, v *raftfsm.ReadView) error {
	if v.Incarnation != r.Incarnation {
		return base.ErrIncarnation
	}
	var calls []state.Mutation
	for id, marks := range r.Marks {
		if d := v.Declaration(engine.FamilyID(id)); d == nil || d.Kind != state.KindBranched {
			continue
		}
		var failure error
		err := v.Layout().WalkBranched(v.Engine(), engine.FamilyID(id), v.Range, func(rec branch.Record) bool {
			if h := rec.Holder; h != nil && h.IsMark && marks[h.ID] {
				var m state.Mutation
				m, failure = v.Layout().BranchMutation(rec.Partition, branch.Call{Action: branch.Release, Mark: h.ID})
				calls = append(calls, m)
			}
			return failure == nil
		})
		if err != nil || failure != nil {
			return cmp.Or(err, failure)
		}
	}
	v.Close() // its header stays valid
	for part := range slices.Chunk(calls, callsPerEntry) {
		req := &raftfsm.Request{Incarnation: v.Incarnation, Epoch: v.Epoch}
		for i, m := range part {
			req.Mutations = append(req.Mutations, raftfsm.Mutation{Ordinal: uint32(i), Mutation: m})
		}
		if err := shard.WriteOwn(req); err != nil {
			return err
		}
	}
	return nil
}

// removal is the records, and then the other marks, that are to be released (JB3).
type removal struct {
	view           *meta.View
	records, marks release
}

func newRemoval(v *meta.View) *removal {
	none := func() release { return release{v.Cluster().Incarnation, map[uint32]map[string]bool{}} }
	return &removal{v, none(), none()}
}

func (r *removal) addPoint(j *Job, id string) {
	r.records.add(r.view.State(j.Keyspace, j.State+flinkfmt.PointsSuffix), id)
	r.addMark(j, id)
}

func (r *removal) addMark(j *Job, id string) { r.marks.add(r.view.State(j.Keyspace, j.State), id) }

func (m *Manager) remove(ctx context.Context, r *removal) error {
	for _, step := range []*release{&r.records, &r.marks} {
		for _, some := range step.split() {
			if !leaders.Ask(ctx, func() bool {
				_, whole := m.askAll(ctx, r.view, request{Release: some})
				return whole
			}) {
				return &base.Error{Cause: base.ErrUnavailable, Ordinal: -1, RetryAfter: time.Second,
					Hint: "a shard has not confirmed the release of the marks; see keelctl cluster status, and repeat " +
						"it"}
			}
		}
	}
	return nil
}
