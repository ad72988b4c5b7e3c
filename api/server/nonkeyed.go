package server

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
	"github.com/keelstate/keelstate/internal/state/nonkeyed/service"
	"github.com/keelstate/keelstate/keygroup"
)

// nonKeyedBackend is what a Backend also implements to get the NonKeyed service.
type nonKeyedBackend interface {
	NonKeyed() (*service.Service, error)
}

var _ nonKeyedBackend = node{}

type nonKeyedService struct {
	keelstatepb.UnimplementedNonKeyedServer
	s       *Server
	backend nonKeyedBackend
}

var nonKeyedOps = map[keelstatepb.NonKeyedOp]nonkeyed.Op{
	keelstatepb.NonKeyedOp_NON_KEYED_OP_ADD:          nonkeyed.OpAdd,
	keelstatepb.NonKeyedOp_NON_KEYED_OP_REPLACE:      nonkeyed.OpReplace,
	keelstatepb.NonKeyedOp_NON_KEYED_OP_REDISTRIBUTE: nonkeyed.OpRedistribute,
	keelstatepb.NonKeyedOp_NON_KEYED_OP_DROP:         nonkeyed.OpDrop,
}

// Write implements the NonKeyed service.
func (v *nonKeyedService) Write(ctx context.Context, r *keelstatepb.NonKeyedWriteRequest) (*keelstatepb.NonKeyedPosition, error) {
	op, known := nonKeyedOps[r.GetOp()]
	if !known {
		return nil, badEnum("op", int32(r.GetOp()))
	}
	w := &nonkeyed.Write{Session: base.SessionID(r.GetSession()), Sequence: r.GetSequence(), State: nonKeyedState(r.GetState()), Op: op,
		Parallelism: r.GetParallelism(), Subtask: r.GetSubtask(), Elements: r.GetElements(), Generation: r.Generation}
	for _, e := range r.GetEntries() {
		w.Entries = append(w.Entries, nonkeyed.Entry{Key: e.GetKey(), Value: e.GetValue(), Null: e.GetNull(), Removed: e.GetRemoved()})
	}
	states, err := v.backend.NonKeyed()
	if err != nil {
		return nil, err
	}
	p, err := states.Write(ctx, w)
	return nonKeyedPosition(p), err
}

func (v *nonKeyedService) view(ctx context.Context, f *keelstatepb.Freshness) (*meta.View, *keelstatepb.NonKeyedPosition, error) {
	states, err := v.backend.NonKeyed()
	if err != nil {
		return nil, nil, err
	}
	view, err := states.View(ctx, freshness(f))
	if err != nil {
		return nil, nil, err
	}
	return view, nonKeyedPosition(service.PositionOf(view)), nil
}

// awaitRoom holds an answer back until the node's budget for answers could take it.
// The interceptor then charges it.
func (v *nonKeyedService) awaitRoom(ctx context.Context, m proto.Message) error {
	answers, bytes := &v.s.connectionOf(ctx).answers, proto.Size(m)
	err := answers.take(ctx, bytes)
	if err == nil {
		context.AfterFunc(ctx, func() { answers.add(-bytes) })
	}
	return err
}

// WaitForRevision implements the NonKeyed service.
func (v *nonKeyedService) WaitForRevision(ctx context.Context, f *keelstatepb.Freshness) (*keelstatepb.NonKeyedPosition, error) {
	_, at, err := v.view(ctx, f)
	return at, err
}

// GetEntry implements the NonKeyed service.
func (v *nonKeyedService) GetEntry(ctx context.Context, r *keelstatepb.GetBroadcastEntryRequest) (*keelstatepb.GetBroadcastEntryResponse, error) {
	view, at, err := v.view(ctx, r.GetFreshness())
	if err != nil {
		return nil, err
	}
	out := &keelstatepb.GetBroadcastEntryResponse{Position: at}
	e, err := nonkeyed.Get(view, nonKeyedState(r.GetState()), r.GetKey())
	if e == nil {
		return out, err
	}
	out.Entry = entryMessage(*e)
	return out, v.awaitRoom(ctx, out)
}

// GetElements implements the NonKeyed service.
func (v *nonKeyedService) GetElements(ctx context.Context, r *keelstatepb.GetOperatorElementsRequest) (*keelstatepb.GetOperatorElementsResponse, error) {
	view, at, err := v.view(ctx, &keelstatepb.Freshness{Linearizable: true})
	if err != nil {
		return nil, err
	}
	subtask := &r.Subtask
	if r.GetAll() {
		subtask = nil
	}
	out := &keelstatepb.GetOperatorElementsResponse{Position: at}
	if out.Elements, err = nonkeyed.Elements(view, nonKeyedState(r.GetState()), r.GetParallelism(), subtask, r.Generation); err != nil {
		return nil, err
	}
	return out, v.awaitRoom(ctx, out)
}

// List implements the NonKeyed service.
func (v *nonKeyedService) List(ctx context.Context, r *keelstatepb.ListNonKeyedRequest) (*keelstatepb.ListNonKeyedResponse, error) {
	view, at, err := v.view(ctx, r.GetFreshness())
	if err != nil {
		return nil, err
	}
	infos, err := nonkeyed.States(view, r.GetName())
	if err != nil {
		return nil, err
	}
	out := &keelstatepb.ListNonKeyedResponse{Position: at}
	for _, i := range infos {
		state := &keelstatepb.NonKeyedState{Name: i.Name, Kind: string(i.Kind), ValueType: i.ValueType.String()}
		info := &keelstatepb.NonKeyedInfo{State: state, Entries: uint64(i.Entries), Bytes: uint64(i.Bytes), Parallelism: i.Parallelism}
		if i.Kind == nonkeyed.Broadcast {
			state.KeyType = i.KeyType.String()
		} else {
			info.Generation = &i.Generation
		}
		out.States = append(out.States, info)
	}
	return out, v.awaitRoom(ctx, out)
}

// Watch implements the NonKeyed service.
func (v *nonKeyedService) Watch(r *keelstatepb.WatchBroadcastRequest, stream grpc.ServerStreamingServer[keelstatepb.BroadcastPage]) error {
	states, err := v.backend.NonKeyed()
	if err != nil {
		return err
	}
	ctx, cancel := v.s.drainContext(stream.Context())
	defer cancel()
	conn := v.s.connectionOf(ctx)
	req := service.WatchRequest{State: nonKeyedState(r.GetState()), Freshness: freshness(r.GetFreshness()), After: revision(r.GetAfter()), CopyOnly: r.GetCopyOnly()}
	return states.Watch(ctx, req, func(u service.Update) error {
		page := &keelstatepb.BroadcastPage{Position: nonKeyedPosition(u.Position), Full: u.Page.Full, More: u.Page.More, Leaderless: u.Leaderless}
		for _, e := range u.Page.Entries {
			page.Entries = append(page.Entries, entryMessage(e))
		}
		bytes := proto.Size(page)
		if conn.feeds.take(ctx, bytes) != nil {
			return context.Cause(ctx)
		}
		return conn.send(stream, &conn.feeds, page, bytes)
	})
}

// nonKeyedState leaves a type that does not parse invalid, for the declaration's own
// check to name.
func nonKeyedState(m *keelstatepb.NonKeyedState) nonkeyed.Declaration {
	d := nonkeyed.Declaration{Name: m.GetName(), Kind: nonkeyed.Kind(m.GetKind())}
	d.KeyType, _ = keygroup.ParseType(m.GetKeyType())
	d.ValueType, _ = keygroup.ParseType(m.GetValueType())
	return d
}

func revision(m *keelstatepb.Revision) nonkeyed.Revision {
	return nonkeyed.Revision{Cluster: base.ClusterID(m.GetCluster()), Number: base.Revision(m.GetNumber())}
}

func freshness(m *keelstatepb.Freshness) service.Freshness {
	return service.Freshness{Seen: base.Revision(m.GetSeen()), AtLeast: revision(m.GetAtLeast()), Linearizable: m.GetLinearizable()}
}

func nonKeyedPosition(p service.Position) *keelstatepb.NonKeyedPosition {
	return &keelstatepb.NonKeyedPosition{Revision: &keelstatepb.Revision{Cluster: string(p.Cluster), Number: uint64(p.Revision)}, Barrier: p.Barrier, Incarnation: p.Incarnation}
}

func entryMessage(e nonkeyed.Entry) *keelstatepb.BroadcastEntry {
	return &keelstatepb.BroadcastEntry{Key: e.Key, Value: e.Value, Null: e.Null, Removed: e.Removed, Revision: uint64(e.Revision)}
}
