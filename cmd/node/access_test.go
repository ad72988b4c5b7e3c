package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
)

const (
	untrustedCallers = "plaintext none foreign expired"
	ownReaders       = "reader writer mixed"
	anyWriters       = "writer mixed neighbor"
	anyClients       = "reader " + anyWriters
	allCallers       = untrustedCallers + " node monitor console admin " + anyClients

	ownWrite = `mutations{state:1 op:MUTATION_OP_VALUE_PUT key:"k" value:"v"}`
	ownRead  = `queries{state:1 kind:QUERY_KIND_GET key:"k"}`
)

// expectedAccess says who, besides the admin, may use a method or route. Every method and
// route that is not listed must be open to the admin alone.
var expectedAccess = []struct{ targets, request, allowed string }{
	{"/livez /readyz Health.Check Health.List Health.Watch", "", allCallers},
	{"/metrics", "", "monitor"},
	{"/ /console/", "", "console"},
	{"ServerReflection.ServerReflectionInfo Cluster.ListStates Quotas.ListQuotas NonKeyed.List NonKeyed.WaitForRevision", "", anyClients},
	{"Cluster.GetTopology Cluster.WatchTopology", "", anyClients + " node"},
	{"Cluster.OpenSession Cluster.KeepAliveSession Cluster.CloseSession Checkpoints.ListParticipants Checkpoints.AwaitCheckpoint", "", anyWriters},
	{"Cluster.KeepAliveSession Cluster.CloseSession", "id:77", ""},
	{"Cluster.ListStates Quotas.ListQuotas", `keyspace:"own"`, ownReaders},
	{"Cluster.DeclareState", `declaration{keyspace:"own" name:"v" kind:STATE_KIND_VALUE key_type:"string" value_type:"string"}`, ownReaders},
	{"Cluster.DropState", `keyspace:"own" name:"absent"`, "writer"},
	{"Quotas.SetQuota", `keyspace:"own" stored_bytes:0`, ""},
	{"JobControl.ListJobs", "", anyClients},
	{"JobControl.ListJobs", `keyspace:"own"`, ownReaders},
	{"JobControl.DropJob", `keyspace:"own" state:"jobs" id:"absent"`, "writer"},
	{"Tuning.ExplainState", `keyspace:"own" name:"v"`, ownReaders},
	{"State.Write", "shard:1 " + ownWrite, "writer"},
	{"State.Write", "route:true " + ownWrite, "writer"},
	{"State.Write", "route:true session:77 sequence:1 " + ownWrite, ""},
	{"State.Write", `route:true preconditions{state:2 kind:PRECONDITION_KIND_ABSENT key:"k"} ` + ownWrite, ""},
	{"State.WriteStream", "requests{shard:1 " + ownWrite + "}", "writer"},
	{"State.WriteStream", "requests{shard:1 session:77 sequence:1 floor:1 " + ownWrite + "}", ""},
	{"State.Read", "shard:1 " + ownRead, ownReaders},
	{"State.Read", "route:true " + ownRead, ownReaders},
	{"State.ReadStream", "requests{shard:1 " + ownRead + "}", ownReaders},
	{"State.ReadStream", strings.Repeat("requests{shard:1 "+ownRead+"} ", 2), ownReaders},
	{"State.Scan", "shard:1 state:1", ownReaders},
	{"NonKeyed.Write", `state{name:"own.b"}`, "writer"},
	{"NonKeyed.Write", `state{name:"own.b"} session:77`, ""},
	{"NonKeyed.List", `name:"own.b"`, ownReaders},
	{"NonKeyed.GetEntry NonKeyed.Watch NonKeyed.GetElements", `state{name:"own.b"}`, ownReaders},
	{"NonKeyed.GetEntry NonKeyed.Watch NonKeyed.GetElements", `state{name:"own.sub.b"}`, ""},
	{"Checkpoints.RegisterParticipant Checkpoints.UnregisterParticipant Checkpoints.GetParticipant", `participant:"own"`, "writer"},
	{"Checkpoints.WaitCheckpoint Checkpoints.AcknowledgeCheckpoint", `participant:"own.job"`, "writer"},
	{"Checkpoints.RegisterParticipant Checkpoints.AcknowledgeCheckpoint", `participant:"own" session:77`, ""},
}

// checkAccess tries a target as every caller. The admin is denied where a rule is missing.
func checkAccess(t *testing.T, target string, try func(who, request string) codes.Code) {
	cases := map[string]string{}
	for _, e := range expectedAccess {
		if slices.Contains(strings.Fields(e.targets), target) {
			cases[e.request] = e.allowed
		}
	}
	if len(cases) == 0 {
		cases[""] = ""
	}
	for request, allowed := range cases {
		for who := range strings.FieldsSeq(allCallers) {
			want := codes.PermissionDenied
			if strings.Contains(allowed+" admin", who) {
				want = codes.OK
			} else if strings.Contains(untrustedCallers, who) {
				want = codes.Unauthenticated
			}
			if got := try(who, request); got != want {
				t.Errorf("%s {%s} as %s: %v, want %v; the rules are in api/server/rules.go and httpaccess.go", target, request, who, got, want)
			}
		}
	}
}

func TestEveryMethodAndRouteFollowsItsRule(t *testing.T) {
	n := startSecureNode(t, "--pprof", "--fault-injection")
	declareValue(t, n.client("writer"), "own")
	declareValue(t, n.client("neighbor"), "other")
	var walked []string
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Services().Len() {
			for j := range file.Services().Get(i).Methods().Len() {
				m := file.Services().Get(i).Methods().Get(j)
				target := fmt.Sprintf("%s.%s", m.Parent().Name(), m.Name())
				walked = append(walked, target)
				checkAccess(t, target, func(who, request string) codes.Code { return n.tryMethod(m, who, request) })
			}
		}
	}
	for _, route := range n.observer.server.Handler.(*router).patterns {
		walked = append(walked, route)
		checkAccess(t, route, func(who, _ string) codes.Code { return n.tryRoute(route, who) })
	}
	for _, e := range expectedAccess {
		for target := range strings.FieldsSeq(e.targets) {
			if !slices.Contains(walked, target) {
				t.Errorf("%s was not tried", target)
			}
		}
	}
}

// tryMethod returns OK for a call that passed the access checks, even if it then failed.
func (n *secureNode) tryMethod(m protoreflect.MethodDescriptor, who, text string) codes.Code {
	conn := n.dial(who)
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(n.t.Context(), waitLimit)
	defer cancel()
	request, reply := dynamicpb.NewMessage(m.Input()), dynamicpb.NewMessage(m.Output())
	noError(n.t, prototext.Unmarshal([]byte(text), request))
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name()))
	noError(n.t, err)
	noError(n.t, stream.SendMsg(request))
	switch code := status.Code(stream.RecvMsg(reply)); {
	case code == codes.PermissionDenied, code == codes.Unauthenticated, code == codes.DeadlineExceeded:
		return code
	case strings.Contains(reply.String(), "permission_denied"):
		return codes.PermissionDenied
	}
	return codes.OK
}

func (n *secureNode) tryRoute(route, who string) codes.Code {
	scheme := "https://"
	if who == "plaintext" {
		scheme = "http://"
	}
	client := http.Client{Timeout: waitLimit, Transport: &http.Transport{TLSClientConfig: n.tlsConfig(who), DisableKeepAlives: true}}
	r, err := client.Get(scheme + n.conf.advertiseHTTP + route + "?seconds=1")
	noError(n.t, err)
	_, err = io.Copy(io.Discard, r.Body)
	noError(n.t, errors.Join(err, r.Body.Close()))
	return map[int]codes.Code{http.StatusUnauthorized: codes.Unauthenticated, http.StatusForbidden: codes.PermissionDenied}[r.StatusCode]
}

func TestRolesHoldInsideStreams(t *testing.T) {
	n, ctx := startSecureNode(t), testContext(t)
	writer, mixed, reader := n.client("writer"), n.client("mixed"), n.client("reader")
	own, other := declareValue(t, writer, "own"), declareValue(t, mixed, "other")
	denied := func(_ any, err error) {
		t.Helper()
		if e, _ := errors.AsType[*keel.Error](err); !errors.Is(err, keel.ErrPermission) || e.Outcome != keel.OutcomeNotApplied {
			t.Errorf("got %v, want a denial", err)
		}
	}
	for _, value := range []string{"before the denials", "after them, on the same streams"} {
		_, err := own.Set(ctx, "k", value)
		noError(t, err)
		denied(writer.Batch().Add(own.SetOp("k", "x"), other.SetOp("k", "x")).Commit(ctx))
		_, _, err = own.CompareAndSet(ctx, "k", "x", other.IfAbsent("k"))
		denied(nil, err)
		denied(declareValue(t, mixed, "own").Set(ctx, "k", "x"))
		denied(declareValue(t, reader, "own").Set(ctx, "k", "x"))
		reads := writer.ReadBatch()
		own.Queue(reads, "k")
		other.Queue(reads, "k")
		denied(nil, reads.Do(ctx))
		if got, _, err := own.Get(ctx, "k"); got != value || err != nil {
			t.Fatalf("got %q, %v", got, err)
		}
	}
	denied(keel.DeclareValue(ctx, mixed.Keyspace("own", keel.String.Type()), "new", keel.String))
	_, err := keelstatepb.NewClusterClient(n.dial("reader")).DeclareState(ctx, &keelstatepb.DeclareStateRequest{Declaration: &keelstatepb.Declaration{
		Keyspace: "own", Name: "v", Kind: keelstatepb.StateKind_STATE_KIND_VALUE, KeyType: "string", ValueType: "string", TtlMs: 1}})
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("a reader sets a TTL: %v", err)
	}
}

func TestListingsAndSessionsArePrivate(t *testing.T) {
	n, ctx := startSecureNode(t, "--object-store", "file://"+t.TempDir()), testContext(t)
	for who, keyspace := range map[string]string{"writer": "own", "neighbor": "other"} {
		c := n.client(who)
		declareValue(t, c, keyspace)
		_, err := keel.NewBroadcast(c, keyspace+".b", keel.String, keel.String).Put(ctx, "k", "v")
		noError(t, err)
		_, err = c.Participate(ctx, keyspace)
		noError(t, err)
		_, err = n.client("admin").SetQuota(ctx, keyspace, keel.QuotaChange{StoredBytes: new(uint64(1 << 30))})
		noError(t, err)
	}
	onlyOwn := func(reply fmt.Stringer, err error) {
		t.Helper()
		if text := reply.String(); err != nil || !strings.Contains(text, `"own`) || strings.Contains(text, "other") {
			t.Errorf("got %s, %v", text, err)
		}
	}
	conn := n.dial("writer")
	sessions, checkpoints := keelstatepb.NewClusterClient(conn), keelstatepb.NewCheckpointsClient(conn)
	onlyOwn(sessions.ListStates(ctx, &keelstatepb.ListStatesRequest{}))
	onlyOwn(keelstatepb.NewNonKeyedClient(conn).List(ctx, &keelstatepb.ListNonKeyedRequest{}))
	onlyOwn(keelstatepb.NewQuotasClient(conn).ListQuotas(ctx, &keelstatepb.ListQuotasRequest{}))
	onlyOwn(checkpoints.ListParticipants(ctx, &keelstatepb.ListParticipantsRequest{}))
	progress, err := keelstatepb.NewCheckpointsClient(n.dial("admin")).CreateCheckpoint(ctx, &keelstatepb.CreateCheckpointRequest{})
	noError(t, err)
	started, err := progress.Recv()
	noError(t, err)
	onlyOwn(checkpoints.AwaitCheckpoint(ctx, &keelstatepb.AwaitCheckpointRequest{Number: started.GetNumber()}))

	s, err := sessions.OpenSession(ctx, &keelstatepb.OpenSessionRequest{})
	noError(t, err)
	_, err = keelstatepb.NewClusterClient(n.dial("neighbor")).CloseSession(ctx, &keelstatepb.CloseSessionRequest{Id: s.GetId()})
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("closing another client's session: %v", err)
	}
	_, err = sessions.KeepAliveSession(ctx, &keelstatepb.KeepAliveSessionRequest{Id: s.GetId()})
	noError(t, err)
	n.tryRoute("/metrics", "reader")
	noError(t, n.logs.has(`"admin action" component=audit identity=admin method=/keelstate.v1.Checkpoints/CreateCheckpoint`))
	noError(t, n.logs.has(`"admin action" component=audit identity=admin method=/keelstate.v1.Quotas/SetQuota`))
	noError(t, n.logs.has(`"access denied" component=audit identity=neighbor method=/keelstate.v1.Cluster/CloseSession`))
	noError(t, n.logs.has(`"access denied" component=audit identity=reader method="GET /metrics"`))
}
