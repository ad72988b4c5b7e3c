package cluster_test

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/apierr"
	pb "github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
)

const (
	opOpen    = pb.MutationOp_MUTATION_OP_BRANCH_OPEN
	opWrite   = pb.MutationOp_MUTATION_OP_BRANCH_WRITE
	opMark    = pb.MutationOp_MUTATION_OP_BRANCH_MARK
	opRelease = pb.MutationOp_MUTATION_OP_BRANCH_RELEASE
	opClose   = pb.MutationOp_MUTATION_OP_BRANCH_CLOSE

	branchGet   = pb.QueryKind_QUERY_KIND_BRANCH_GET
	branchRange = pb.QueryKind_QUERY_KIND_BRANCH_RANGE
)

// plainBranches uses a branched state with generated stubs. plainClient.state is a list.
type plainBranches struct {
	*plainClient
	branched          uint32
	session, sequence uint64
}

func newPlainBranches(t *testing.T, o cluster.Options) *plainBranches {
	p := &plainBranches{plainClient: newPlainClient(t, o)}
	var err error
	p.branched, err = p.declare("app", func(*pb.Declaration) {})
	p.must(err)
	p.session = p.openSession()
	return p
}

func (p *plainBranches) declare(name string, edit func(*pb.Declaration)) (id uint32, err error) {
	d := &pb.Declaration{Keyspace: "plain", Name: name, Kind: pb.StateKind_STATE_KIND_BRANCHED, KeyType: "string",
		ValueType: "bytes"}
	edit(d)
	err = p.call(func(conn *grpc.ClientConn) error {
		got, err := pb.NewClusterClient(conn).DeclareState(p.t.Context(), &pb.DeclareStateRequest{Declaration: d})
		id = got.GetDeclaration().GetId()
		return err
	})
	return id, err
}

// send routes mutations of one partition; those without a state are for the branched one.
func (p *plainBranches) send(key string, ms ...*pb.Mutation) error {
	for i, m := range ms {
		if m.Ordinal, m.Key = uint32(i), []byte(key); m.State == 0 {
			m.State = p.branched
		}
	}
	p.sequence++
	_, err := p.write(&pb.WriteRequest{Route: true, Session: p.session, Sequence: p.sequence, Mutations: ms})
	return err
}

// fill opens the branch b, writes a=key, and makes the mark m.
func (p *plainBranches) fill(key string) {
	p.must(p.send(key, &pb.Mutation{Op: opOpen, Branch: &pb.BranchCall{Branch: "b"}},
		&pb.Mutation{Op: opWrite, Branch: &pb.BranchCall{Branch: "b"},
			Entries: []*pb.MapEntry{{UserKey: []byte("a"), Value: []byte(key)}}},
		&pb.Mutation{Op: opMark, Branch: &pb.BranchCall{Branch: "b", Mark: "m", Writes: 1}}))
}

// ask fails if the request or any of its answers does.
func (p *plainBranches) ask(node int, queries ...*pb.Query) (answers []*pb.Answer, err error) {
	err = p.callAt(node, func(conn *grpc.ClientConn) error {
		result, err := pb.NewStateClient(conn).Read(p.t.Context(), &pb.ReadRequest{Route: true, Queries: queries})
		answers = result.GetAnswers()
		return err
	})
	for _, a := range answers {
		if a.GetError() != nil {
			return nil, apierr.FromDetail(a.GetError())
		}
	}
	return answers, err
}

// scan needs a cluster of one node and one shard.
func (p *plainBranches) scan(r *pb.ScanRequest) (pages []*pb.ScanPage, err error) {
	r.Shard, r.Epoch = 1, 1
	err = p.call(func(conn *grpc.ClientConn) error {
		pages = nil
		stream, err := pb.NewStateClient(conn).Scan(p.t.Context(), r)
		for err == nil {
			var page *pb.ScanPage
			if page, err = stream.Recv(); err == nil {
				pages = append(pages, page)
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
	return pages, err
}

// refused demands a cause, and a text in the error, such as its field.
func (p *plainBranches) refused(what string, err, cause error, text string) {
	p.t.Helper()
	if !errors.Is(err, cause) || !strings.Contains(err.Error(), text) || base.OutcomeOf(err) != base.OutcomeNotApplied {
		p.t.Errorf("%s: %v; want %v and %q", what, err, cause, text)
	}
}

func TestBranchedCallsAreRouted(t *testing.T) {
	p := newPlainBranches(t, cluster.Options{Shards: 3})
	keys := strings.Fields("p q r s t u v w")
	var queries []*pb.Query
	for _, key := range keys {
		p.fill(key)
		queries = append(queries,
			&pb.Query{State: p.branched, Kind: branchGet, Key: []byte(key),
				Branch: &pb.BranchQuery{Branch: "b", Keys: [][]byte{[]byte("a")}}},
			&pb.Query{State: p.branched, Kind: branchRange, Key: []byte(key), Branch: &pb.BranchQuery{Mark: "m"}})
	}
	for node := range p.conns {
		answers, err := p.ask(node, queries...)
		p.must(err)
		for i, q := range queries {
			if rows := answers[i].GetEntries(); len(rows) != 1 || string(rows[0].GetValue()) != string(q.GetKey()) {
				t.Errorf("node %d answers %v with %v", node, q, answers[i])
			}
		}
	}
	for _, key := range keys {
		p.must(p.send(key, &pb.Mutation{Op: opRelease, Branch: &pb.BranchCall{Mark: "m"}},
			&pb.Mutation{Op: opClose, Branch: &pb.BranchCall{Branch: "b"}}))
	}
	for i, q := range queries {
		_, err := p.ask(i%len(p.conns), q)
		p.refused("a read of what is gone", err, base.ErrNotFound, "")
	}
}

func TestListStatesHidesBranchedStateUnlessAsked(t *testing.T) {
	p := newPlainBranches(t, cluster.Options{Nodes: 1})
	for asked, want := range map[bool][]string{false: {"log"}, true: {"app", "log"}} {
		list, err := pb.NewClusterClient(p.conns[0]).ListStates(t.Context(), &pb.ListStatesRequest{Branched: asked})
		p.must(err)
		var got []string
		for _, d := range list.GetDeclarations() {
			got = append(got, d.GetName())
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("asked %v: %v", asked, got)
		}
	}
}

func TestBadBranchedDeclarationsAndWrites(t *testing.T) {
	p := newPlainBranches(t, cluster.Options{Nodes: 1})
	p.fill("p")
	for text, edit := range map[string]func(*pb.Declaration){
		"holds bytes":   func(d *pb.Declaration) { d.ValueType = "string" },
		"no TTL":        func(d *pb.Declaration) { d.TtlMs = 1000 },
		"no schema":     func(d *pb.Declaration) { d.Schema = `{"fields":[{"name":"a","type":"string"}]}` },
		"function":      func(d *pb.Declaration) { d.Function = "sum" },
		"user_key_type": func(d *pb.Declaration) { d.UserKeyType = "bytes" },
	} {
		for _, name := range []string{"app", "new"} {
			_, err := p.declare(name, edit)
			p.refused("declaring "+name, err, base.ErrInvalid, text)
		}
	}

	b, row := &pb.BranchCall{Branch: "b"}, []*pb.MapEntry{{UserKey: []byte("a")}}
	for i, c := range []struct {
		*pb.Mutation
		cause error
		text  string
	}{
		{&pb.Mutation{Op: pb.MutationOp_MUTATION_OP_CLEAR}, base.ErrWrongKind, ".op"},
		{&pb.Mutation{Op: pb.MutationOp_MUTATION_OP_VALUE_PUT}, base.ErrWrongKind, ".op"},
		{&pb.Mutation{Op: pb.MutationOp_MUTATION_OP_MAP_PUT, Entries: row}, base.ErrWrongKind, ".op"},
		{&pb.Mutation{Op: opOpen, State: p.state, Branch: b}, base.ErrWrongKind, ".op"},
		{&pb.Mutation{Op: pb.MutationOp_MUTATION_OP_CLEAR, State: p.state, Branch: b}, base.ErrInvalid,
			"no such field"},
		{&pb.Mutation{Op: 100, Branch: b}, base.ErrInvalid, "unknown"},
		{&pb.Mutation{Op: opOpen}, base.ErrInvalid, "branch.branch"},
		{&pb.Mutation{Op: opOpen, Branch: &pb.BranchCall{Branch: "a b"}}, base.ErrInvalid, "branch.branch"},
		{&pb.Mutation{Op: opOpen, Branch: &pb.BranchCall{Branch: "c", Label: strings.Repeat("x", 1025)}},
			base.ErrInvalid, "branch.label"},
		{&pb.Mutation{Op: opMark, Branch: &pb.BranchCall{Branch: "b", Mark: strings.Repeat("x", 129)}},
			base.ErrInvalid, "branch.mark"},
		{&pb.Mutation{Op: opRelease, Branch: &pb.BranchCall{Branch: "b", Mark: "m"}}, base.ErrInvalid, "branch.branch"},
		{&pb.Mutation{Op: opClose, Branch: &pb.BranchCall{Branch: "b", Writes: 1}}, base.ErrInvalid, "branch.writes"},
		{&pb.Mutation{Op: opClose, Branch: b, Entries: row}, base.ErrInvalid, "only a write"},
		{&pb.Mutation{Op: opWrite, Branch: b, Value: []byte("v")}, base.ErrInvalid, "in entries"},
		{&pb.Mutation{Op: opWrite, Branch: b, Elements: [][]byte{{1}}}, base.ErrInvalid, "elements"},
		{&pb.Mutation{Op: opWrite, Branch: b,
			Entries: []*pb.MapEntry{{UserKey: make([]byte, state.MaxUserKeyBytes+1)}}}, base.ErrTooLarge, "entries[0]"},
		{&pb.Mutation{Op: opWrite, Branch: b, Entries: []*pb.MapEntry{{Value: make([]byte, state.MaxValueBytes+1)}}},
			base.ErrTooLarge, "entries[0]"},
	} {
		p.refused(fmt.Sprint("mutation ", i), p.send("p", c.Mutation), c.cause, c.text)
	}
	guarded := p.appendOp(0, 0, "p", []byte("x"))
	guarded.Preconditions = []*pb.Precondition{{State: p.branched, Kind: pb.PreconditionKind_PRECONDITION_KIND_ABSENT,
		Key: []byte("p")}}
	_, err := p.write(guarded)
	p.refused("a precondition", err, base.ErrWrongKind, "keelctl mark list")

	// The branch is still open and has had no other write, and the limits themselves pass.
	p.must(p.send("p", &pb.Mutation{Op: opWrite, Branch: b, Entries: []*pb.MapEntry{{UserKey: make([]byte,
		state.MaxUserKeyBytes), Value: make([]byte, state.MaxValueBytes)}}},
		&pb.Mutation{Op: opMark, Branch: &pb.BranchCall{Branch: "b", Mark: strings.Repeat("x", 128),
			Label: strings.Repeat("x", 1024), Writes: 2}}))
}

func TestBadBranchedReads(t *testing.T) {
	p := newPlainBranches(t, cluster.Options{Nodes: 1})
	p.fill("p")
	m, one, long := &pb.BranchQuery{Mark: "m"}, [][]byte{{1}}, make([]byte, state.MaxUserKeyBytes+2)
	for i, c := range []struct {
		*pb.Query
		cause error
		text  string
	}{
		{&pb.Query{Kind: pb.QueryKind_QUERY_KIND_GET}, base.ErrWrongKind, "keelctl mark list"},
		{&pb.Query{Kind: pb.QueryKind_QUERY_KIND_IS_EMPTY}, base.ErrWrongKind, "keelctl mark list"},
		{&pb.Query{Kind: pb.QueryKind_QUERY_KIND_PAGE}, base.ErrWrongKind, "keelctl mark list"},
		{&pb.Query{Kind: branchRange, State: p.state, Branch: m}, base.ErrWrongKind, "no branches"},
		{&pb.Query{Kind: pb.QueryKind_QUERY_KIND_PAGE, State: p.state, Branch: m}, base.ErrInvalid, "no such field"},
		{&pb.Query{Kind: 100, Branch: m}, base.ErrInvalid, "unknown"},
		{&pb.Query{Kind: branchRange}, base.ErrInvalid, "branch"},
		{&pb.Query{Kind: branchRange, Branch: &pb.BranchQuery{Branch: "b", Mark: "m"}}, base.ErrInvalid, "branch"},
		{&pb.Query{Kind: branchGet, Branch: m, UserKey: one[0]}, base.ErrInvalid, "user_key"},
		{&pb.Query{Kind: branchRange, Branch: m, Cursor: one[0]}, base.ErrInvalid, "cursor"},
		{&pb.Query{Kind: branchRange, Branch: &pb.BranchQuery{Mark: "m", Keys: one}}, base.ErrInvalid, "branch.keys"},
		{&pb.Query{Kind: branchGet, Branch: &pb.BranchQuery{Mark: "m", Start: one[0]}}, base.ErrInvalid,
			"branch.start"},
		{&pb.Query{Kind: branchGet, Branch: &pb.BranchQuery{Mark: "m", End: []byte{}}}, base.ErrInvalid,
			"branch.start"},
		{&pb.Query{Kind: branchGet, Branch: &pb.BranchQuery{Mark: "m",
			Keys: slices.Repeat(one, state.MaxPageItems+1)}}, base.ErrTooLarge, "branch.keys"},
		{&pb.Query{Kind: branchGet, Branch: &pb.BranchQuery{Mark: "m",
			Keys: slices.Repeat(one, state.MaxElements+1)}}, base.ErrTooLarge, "keys of branches and marks"},
		{&pb.Query{Kind: branchGet, Branch: &pb.BranchQuery{Mark: "m", Keys: [][]byte{{1}, long[1:]}}},
			base.ErrTooLarge, "branch.keys[1]"},
		{&pb.Query{Kind: branchRange, Branch: &pb.BranchQuery{Mark: "m", Start: long}}, base.ErrTooLarge,
			"branch.start"},
		{&pb.Query{Kind: branchRange, Branch: &pb.BranchQuery{Mark: "m", End: long}}, base.ErrTooLarge, "branch.start"},
	} {
		if c.Key = []byte("p"); c.State == 0 {
			c.State = p.branched
		}
		_, err := p.ask(0, c.Query)
		p.refused(fmt.Sprint("query ", i), err, c.cause, c.text)
	}

	client := p.Client()
	d, err := client.FindState(t.Context(), "plain", "app")
	p.must(err)
	if err := client.Raw(d).Each(t.Context(), func(keel.RawItem) error { return nil }); !errors.Is(err,
		keel.ErrWrongKind) {
		t.Errorf("RawState.Each: %v", err)
	}
	if _,
		err := client.Batch().Add(client.Raw(d).AddOp(keel.RawItem{Key: []byte("p")})).Commit(t.Context()); !errors.Is(err, keel.ErrWrongKind) {
		t.Errorf("RawState.AddOp: %v", err)
	}
}

func TestScansOfHolders(t *testing.T) {
	p := newPlainBranches(t, cluster.Options{Nodes: 1})
	for _, key := range strings.Fields("p q r s t") {
		p.fill(key)
	}
	names := func(pages []*pb.ScanPage) (out []string) {
		for _, page := range pages {
			for _, it := range page.GetItems() {
				out = append(out, string(it.GetKey())+it.GetHolder().GetId())
			}
		}
		return out
	}
	pages, err := p.scan(&pb.ScanRequest{State: p.branched, Holders: true, PageItems: 3})
	p.must(err)
	all := names(pages)
	if got := strings.Join(slices.Sorted(slices.Values(all)), " "); got != "pb pm qb qm rb rm sb sm tb tm" ||
		len(pages) != 4 {
		t.Fatalf("%d pages have %s", len(pages), got)
	}
	for i, page := range pages[:3] {
		rest, err := p.scan(&pb.ScanRequest{State: p.branched, Holders: true, Cursor: page.GetCursor()})
		if got := names(rest); err != nil || !slices.Equal(got, all[3*(i+1):]) {
			t.Errorf("after page %d of %v: %v, %v", i, all, got, err)
		}
	}
	if some, err := p.scan(&pb.ScanRequest{State: p.branched, Holders: true, Limit: 4}); err != nil ||
		!slices.Equal(names(some), all[:4]) {
		t.Errorf("with a limit: %v, %v", names(some), err)
	}
	for namespace, want := range map[*pb.Namespace]int{nil: len(all), {Value: []byte("other")}: 0} {
		some, err := p.scan(&pb.ScanRequest{State: p.branched, Holders: true, FilterNamespace: true,
			Namespace: namespace})
		if err != nil || len(names(some)) != want {
			t.Errorf("in the namespace %v: %v, %v", namespace, names(some), err)
		}
	}

	cursor := pages[0].GetCursor()
	for i, c := range []struct {
		*pb.ScanRequest
		cause error
		text  string
	}{
		{&pb.ScanRequest{}, base.ErrWrongKind, "keelctl mark list"},
		{&pb.ScanRequest{KeysOnly: true}, base.ErrWrongKind, "keelctl mark list"},
		{&pb.ScanRequest{FilterKey: true, FilterNamespace: true, Key: []byte("p")}, base.ErrWrongKind,
			"keelctl mark list"},
		{&pb.ScanRequest{Holders: true, State: p.state}, base.ErrWrongKind, "no marks"},
		{&pb.ScanRequest{Holders: true, KeysOnly: true}, base.ErrInvalid, "no filter"},
		{&pb.ScanRequest{Holders: true, FilterKey: true, Key: []byte("p")}, base.ErrInvalid, "no filter"},
		{&pb.ScanRequest{Holders: true, FilterKey: true, FilterNamespace: true, Key: []byte("p"), State: p.state},
			base.ErrInvalid, "no filter"},
		{&pb.ScanRequest{Holders: true, Cursor: []byte("nonsense")}, base.ErrUnsupported, "cursor"},
		{&pb.ScanRequest{Holders: true, Cursor: cursor[:1]}, base.ErrInvalid, "cursor"},
		{&pb.ScanRequest{Holders: true, Cursor: cursor[:2]}, base.ErrInvalid, "cursor"},
		{&pb.ScanRequest{Holders: true, Cursor: append(cursor[:2:2], 0xff, 0xff, 0xff)}, base.ErrInvalid, "cursor"},
		{&pb.ScanRequest{Holders: true, Cursor: cursor, Range: &pb.Range{Lo: 0, Hi: 1}}, base.ErrInvalid, "cursor"},
		{&pb.ScanRequest{Cursor: cursor, State: p.state}, base.ErrInvalid, "cursor"},
	} {
		if c.State == 0 {
			c.State = p.branched
		}
		_, err := p.scan(c.ScanRequest)
		p.refused(fmt.Sprint("scan ", i), err, c.cause, c.text)
	}

	// A cursor that was cut or altered may pass, but is never taken for damage.
	for n := 2; n < len(cursor); n++ {
		for _, tail := range [][]byte{nil, {0}, {0xff}} {
			_, err := p.scan(&pb.ScanRequest{State: p.branched, Holders: true, Cursor: append(cursor[:n:n], tail...)})
			if err != nil && !errors.Is(err, base.ErrInvalid) {
				t.Errorf("the cursor %x%x: %v", cursor[:n], tail, err)
			}
		}
	}
}
