package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/nonkeyed"
	"github.com/keelstate/keelstate/raftfsm"
)

// scopedBackend is what a Backend also implements to be served with TLS.
type scopedBackend interface {
	KeyspaceOf(ctx context.Context, id uint32, seen base.Revision) (string, error)
	ConfirmDeclaration(ctx context.Context, d state.Declaration) (state.Declaration, base.Revision, error)
	OpenOwnedSession(ctx context.Context, lease time.Duration, owner base.SessionOwner) (base.SessionID, base.Revision, time.Duration, error)
}

var _ scopedBackend = node{}

// keyspaceOfName returns the keyspace whose roles cover a broadcast state, an operator
// list or a participant: the name up to its last dot.
func keyspaceOfName(name string) string { return nonkeyed.KeyspaceOf(name) }

// checkScope checks the keyspace and the session that a request names.
func (c *caller) checkScope(request any) error {
	if !strings.HasPrefix(c.Method, apiPrefix) {
		return nil // reflection describes only the API
	}
	if r, ok := request.(interface{ GetSession() uint64 }); ok {
		if err := c.checkSession(r.GetSession()); err != nil {
			return err
		}
	}
	switch r := request.(type) {
	case *keelstatepb.WriteRequest, *keelstatepb.WriteBatch, *keelstatepb.ReadRequest, *keelstatepb.ReadBatch, *keelstatepb.ScanRequest:
		return nil // authorizeWrite, authorizeRead and authorizeState deny single requests, and the stream continues
	case *keelstatepb.GetTopologyRequest, *keelstatepb.OpenSessionRequest, *keelstatepb.Freshness:
		return nil // they concern no keyspace
	case *keelstatepb.ListParticipantsRequest, *keelstatepb.AwaitCheckpointRequest:
		return nil // the reply is filtered
	case *keelstatepb.ListStatesRequest:
		return c.checkListing(r.GetKeyspace())
	case *keelstatepb.ListQuotasRequest:
		return c.checkListing(r.GetKeyspace())
	case *keelstatepb.ListJobsRequest:
		return c.checkListing(r.GetKeyspace())
	case *keelstatepb.ListNonKeyedRequest:
		return c.checkListing(keyspaceOfName(r.GetName()))
	case *keelstatepb.KeepAliveSessionRequest:
		return c.checkSession(r.GetId())
	case *keelstatepb.CloseSessionRequest:
		return c.checkSession(r.GetId())
	case *keelstatepb.DeclareStateRequest:
		if keyspace := r.GetDeclaration().GetKeyspace(); !c.Identity.CanRead(keyspace) {
			return c.checkKeyspace(keyspace, writers)
		}
		return nil // declare checks whether anything would change
	case interface{ GetKeyspace() string }:
		return c.checkKeyspace(r.GetKeyspace(), c.rule)
	case interface{ GetParticipant() string }:
		return c.checkKeyspace(keyspaceOfName(r.GetParticipant()), c.rule)
	case interface {
		GetState() *keelstatepb.NonKeyedState
	}:
		return c.checkKeyspace(keyspaceOfName(r.GetState().GetName()), c.rule)
	}
	return c.deny("call "+c.Method, admins.flag())
}

func (c *caller) checkListing(keyspace string) error {
	if keyspace == "" {
		return nil // the reply is filtered
	}
	return c.checkKeyspace(keyspace, readers)
}

func (c *caller) checkKeyspace(keyspace string, need rule) error {
	verb, allowed := "write", c.Identity.CanWrite(keyspace)
	if need&readers != 0 {
		verb, allowed = "read", c.Identity.CanRead(keyspace)
	}
	if allowed {
		return nil
	}
	return c.deny(fmt.Sprintf("%s keyspace %.255q", verb, keyspace), need.flag())
}

// checkSession keeps a client from closing another's session or using up its request numbers.
func (c *caller) checkSession(id uint64) error {
	if id == 0 || c.owner.Owns(base.SessionID(id)) {
		return nil
	}
	return c.refuse(base.ErrPermission, fmt.Sprintf("session %d does not belong to %.64q; open a new session", id, c.Identity.Name))
}

// filter removes what belongs to other keyspaces from a reply.
func (c *caller) filter(reply any) {
	hidden := func(name string) bool { return !c.Identity.CanRead(keyspaceOfName(name)) }
	switch r := reply.(type) {
	case *keelstatepb.ListStatesResponse:
		r.Declarations = slices.DeleteFunc(r.Declarations, func(d *keelstatepb.Declaration) bool { return !c.Identity.CanRead(d.GetKeyspace()) })
	case *keelstatepb.ListQuotasResponse:
		r.Quotas = slices.DeleteFunc(r.Quotas, func(q *keelstatepb.KeyspaceQuota) bool { return !c.Identity.CanRead(q.GetKeyspace()) })
	case *keelstatepb.ListJobsResponse:
		r.Jobs = slices.DeleteFunc(r.Jobs, func(j *keelstatepb.JobInfo) bool {
			return !c.Identity.CanRead(j.GetKeyspace())
		})
	case *keelstatepb.ListNonKeyedResponse:
		r.States = slices.DeleteFunc(r.States, func(s *keelstatepb.NonKeyedInfo) bool { return hidden(s.GetState().GetName()) })
	case *keelstatepb.ListParticipantsResponse:
		r.Participants = slices.DeleteFunc(r.Participants, func(p *keelstatepb.Participant) bool { return hidden(p.GetParticipant()) })
	case *keelstatepb.Checkpoint:
		r.Participants = slices.DeleteFunc(r.Participants, func(p *keelstatepb.ParticipantPosition) bool { return hidden(p.GetParticipant()) })
	}
}

// authorizeState checks the keyspace of a state. Ids are never reused, so the answer
// still holds when the request runs.
func (s *Server) authorizeState(ctx context.Context, route cluster.Route, id uint32, need rule) error {
	c := callerOf(ctx)
	if !c.scoped() {
		return nil
	}
	keyspace, err := s.backend.(scopedBackend).KeyspaceOf(ctx, id, route.MetadataRevision)
	if err != nil {
		return err
	}
	return c.checkKeyspace(keyspace, need)
}

func (s *Server) authorizeWrite(ctx context.Context, route cluster.Route, req *raftfsm.Request) error {
	c := callerOf(ctx)
	if !c.scoped() {
		return nil
	}
	err := c.checkSession(uint64(req.Session))
	if job := req.Ownership.Job; job != 0 && err == nil {
		err = s.authorizeState(ctx, route, job, writers)
	}
	for i := 0; i < len(req.Preconditions) && err == nil; i++ {
		err = s.authorizeState(ctx, route, uint32(req.Preconditions[i].State), readers)
	}
	for i := 0; i < len(req.Mutations) && err == nil; i++ {
		if id := req.Mutations[i].State; i == 0 || id != req.Mutations[i-1].State {
			err = s.authorizeState(ctx, route, uint32(id), writers)
		}
	}
	return err
}

func (s *Server) authorizeRead(ctx context.Context, req *cluster.ReadRequest) (err error) {
	for i := 0; i < len(req.Queries) && err == nil; i++ {
		if id := req.Queries[i].State; i == 0 || id != req.Queries[i-1].State {
			err = s.authorizeState(ctx, req.Route, uint32(id), readers)
		}
	}
	return err
}

// authorizeRouted checks a request before it is forwarded: the leader trusts this node.
func (s *Server) authorizeRouted(ctx context.Context, seen base.Revision, keys []stateKey) error {
	for _, k := range keys {
		need := readers
		if _, writes := k.(*keelstatepb.Mutation); writes {
			need = writers
		}
		if err := s.authorizeState(ctx, cluster.Route{MetadataRevision: seen}, k.GetState(), need); err != nil {
			return err
		}
	}
	return nil
}

// declare lets a reader repeat an existing declaration, as programs do to open a state.
func (s *Server) declare(ctx context.Context, d state.Declaration) (state.Declaration, bool, base.Revision, error) {
	c := callerOf(ctx)
	if !c.scoped() || c.Identity.CanWrite(d.Keyspace) {
		return s.backend.Declare(ctx, d)
	}
	got, rev, err := s.backend.(scopedBackend).ConfirmDeclaration(ctx, d)
	if errors.Is(err, base.ErrPermission) {
		err = c.deny(fmt.Sprintf("create or change a state in keyspace %q", d.Keyspace), writers.flag())
	}
	return got, false, rev, err
}

func (s *Server) openSession(ctx context.Context, lease time.Duration) (base.SessionID, base.Revision, time.Duration, error) {
	if c := callerOf(ctx); c != nil {
		return s.backend.(scopedBackend).OpenOwnedSession(ctx, lease, c.owner)
	}
	return s.backend.OpenSession(ctx, lease)
}
