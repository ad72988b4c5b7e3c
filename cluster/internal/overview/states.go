package overview

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/health"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
)

// usageMaxAge is how long the sizes of states are reused. Measuring them visits every
// state in every shard, and all non-keyed state.
const usageMaxAge = 6 * time.Second

type usageRequest struct {
	Groups []base.GroupID `json:"groups"`
}

// usageByState is indexed by state id.
type usageByState map[uint32]console.Usage

// usageCache is the last measurement, with the number of shards and states at that time.
type usageCache struct {
	sync.Mutex
	at             time.Time
	shards, states int
	keyed          usageByState
	nonKeyed       []nonkeyed.Info
}

func (b *Builder) states(ctx context.Context, st *health.Survey) (out []console.State) {
	v, c := st.View, &b.usage
	shards, states := len(v.Shards()), v.States()
	c.Lock()
	defer c.Unlock()
	if time.Since(c.at) >= usageMaxAge || c.shards != shards || c.states != len(states) {
		c.at, c.shards, c.states, c.keyed = time.Now(), shards, len(states), b.measureStates(ctx, st)
		c.nonKeyed, _ = nonkeyed.States(v, "") // refused while the cluster cannot have any
	}
	for _, d := range states {
		s := console.State{Keyspace: d.Keyspace, Name: d.Name, Kind: d.Kind, Function: d.Function,
			TTLMs: d.TTL.Ms, EventTime: d.TTL.EventTime, Usage: c.keyed[d.ID]}
		if source := v.StateByID(feed.Source(d.Function)); d.Kind == feed.Kind && source != nil {
			s.Name, s.Function = source.Name, "" // its higher id keeps it below the source
		}
		out = append(out, s)
	}
	slices.SortStableFunc(out, func(a, b console.State) int {
		return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Name, b.Name))
	})
	for _, s := range c.nonKeyed {
		out = append(out, console.State{Name: s.Name, Kind: string(s.Kind),
			Usage: console.Usage{Bytes: uint64(s.Bytes)}})
	}
	return out
}

// measureStates asks one replica of each shard: the leader, or else any intact voter.
func (b *Builder) measureStates(ctx context.Context, st *health.Survey) usageByState {
	reported, requests := st.Reported(), map[base.NodeID]usageRequest{}
	for _, sh := range st.Shards() {
		var node base.NodeID
		for _, r := range sh.Replicas {
			if s := reported[sh.ID][r.Node]; s.State == "leader" || node == "" && s.Voter && s.Damage == "" {
				node = r.Node
			}
		}
		if node != "" {
			requests[node] = usageRequest{append(requests[node].Groups, sh.ID)}
		}
	}
	total := usageByState{}
	CallEach(ctx, b.node, MethodUsage, requests, func(_ base.NodeID, part usageByState, err error) {
		if err != nil {
			return // Usage.Shards shows the gap
		}
		for id, u := range part {
			total[id] = total[id].Plus(u)
		}
	})
	return total
}

// ServeUsage answers MethodUsage.
func (b *Builder) ServeUsage(_ context.Context, _ base.NodeID, raw []byte) ([]byte, error) {
	var q usageRequest
	if err := json.Unmarshal(raw, &q); err != nil {
		return nil, base.Invalid("request", err.Error())
	}
	v, err := b.node.View()
	if err != nil {
		return nil, err
	}
	total := usageByState{}
	for _, r := range b.node.RunningReplicas() {
		if slices.Contains(q.Groups, r.ID) {
			r.AddUsage(total, v.States())
		}
	}
	return json.Marshal(total)
}
