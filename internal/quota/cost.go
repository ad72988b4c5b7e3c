package quota

import (
	"hash/maphash"
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
	"github.com/keelstate/keelstate/raftfsm"
)

// share is the part of a write that goes to one keyspace with a quota.
type share struct {
	quota *meta.Quota
	cost  amount
	// adds and bookkeeping are set only if the keyspace has a cap. The second is for what is added to such states.
	adds, bookkeeping bool
	account           *account
}

func (s *share) rate() amount { return amount{s.quota.MutationsPerSecond, s.quota.BytesPerSecond} }

// sharesOf leaves out watermarks: they go to every shard, and cleanup waits for them. A job's
// own records are free too, so that a new worker fences the old one at once. A new span is not,
// because a job can have any number.
func (m *Manager) sharesOf(v *meta.View, req *raftfsm.Request) (shares []share) {
	var q *meta.Quota
	var d *meta.Declaration
	var one *raftfsm.Request
	for i := range req.Mutations {
		mu := &req.Mutations[i]
		if i == 0 || mu.State != req.Mutations[i-1].State {
			q = nil
			if d = v.StateByID(uint32(mu.State)); d != nil {
				q = v.Quota(d.Keyspace)
			}
		}
		if q == nil || mu.Op == state.OpWatermark || mu.Op.OfGroup() && !mu.CreatesSpan() {
			continue
		}
		at := slices.IndexFunc(shares, func(s share) bool { return s.quota == q })
		if at < 0 {
			at, shares = len(shares), append(shares, share{quota: q})
		}
		s := &shares[at]
		if s.cost[mutations]++; mu.Op != state.OpMapRemoveRange { // its elements are its bounds
			s.cost[mutations] += uint64(max(len(mu.Elements)+len(mu.Entries)-1, 0))
		}
		s.cost[bytes] += uint64(bytesOf(&mu.Mutation))
		if q.StoredBytes > 0 && !s.adds {
			if one == nil {
				one = &raftfsm.Request{}
			}
			one.Mutations = req.Mutations[i : i+1]
			if adds := m.opts.Adds(one); IsBookkeeping(d) {
				s.bookkeeping = s.bookkeeping || adds
			} else {
				s.adds = adds
			}
		}
	}
	return shares
}

func bytesOf(mu *state.Mutation) int {
	n := len(mu.Key) + len(mu.Namespace.Bytes) + len(mu.Value) + totalLen(mu.Elements)
	for _, e := range mu.Entries {
		n += len(e.UserKey) + len(e.Value)
	}
	for _, s := range mu.Sources {
		n += len(s.Bytes)
	}
	return n
}

func nonKeyedCost(w *nonkeyed.Write) amount {
	n := totalLen(w.Elements)
	for _, e := range w.Entries {
		n += len(e.Key) + len(e.Value)
	}
	return amount{uint64(max(len(w.Elements)+len(w.Entries), 1)), uint64(n)}
}

func totalLen(elements [][]byte) (n int) {
	for _, e := range elements {
		n += len(e)
	}
	return n
}

var seed = maphash.MakeSeed()

// senderOf knows a write without a session again by its first key and its size.
func senderOf(session base.SessionID, shard base.GroupID, key []byte, cost amount) sender {
	s := sender{session: session, shard: shard}
	if session == 0 {
		s.content = maphash.Bytes(seed, key) + cost[bytes]
	}
	return s
}
