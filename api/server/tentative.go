package server

import (
	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// maxTentative bounds the mutations in all queries of a read.
const maxTentative = 4 * state.MaxRequestMutations

func checkTentative(r *keelstatepb.ReadRequest) error {
	n := 0
	for _, q := range r.GetQueries() {
		n += len(q.GetTentative().GetMutations())
	}
	if n > maxTentative {
		return &base.Error{Cause: base.ErrTooLarge, Field: "queries", Ordinal: -1,
			Hint: "they have more tentative mutations than four writes may have; read fewer keys at once"}
	}
	return nil
}

// tentativeBytes is roughly what the mutations of a read occupy in memory.
func tentativeBytes(r *keelstatepb.ReadRequest) (n int) {
	for _, q := range r.GetQueries() {
		if q.GetTentative() != nil {
			n += proto.Size(q.Tentative) + 192*len(q.Tentative.Mutations)
		}
	}
	return n
}

func tentative(w *keelstatepb.Tentative) (*state.Tentative, error) {
	if w == nil {
		return nil, nil
	}
	out := &state.Tentative{Mutations: make([]state.Mutation, len(w.Mutations))}
	for i, m := range w.Mutations {
		var to raftfsm.Mutation
		if _, err := mutation(&to, m); err != nil {
			return nil, err
		}
		out.Mutations[i] = to.Mutation
	}
	return out, nil
}
