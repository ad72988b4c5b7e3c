package cluster_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"

	"github.com/keelstate/keelstate/api/apierr"
	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	"github.com/keelstate/keelstate/internal/base"
)

// plainJobs sends requests in protobuf's text format. State 1 is a list, 3 a job, 4 a set of
// timers in event time, and 5 a map with the feed 6.
type plainJobs struct{ *plainBranches }

func newPlainJobs(t *testing.T, o cluster.Options) plainJobs {
	p := plainJobs{newPlainBranches(t, o)}
	for _, text := range []string{`name:"job" kind:STATE_KIND_JOB value_type:"bytes"`, `name:"timers" kind:STATE_KIND_EVENT_TIMERS value_type:"int64"`,
		`name:"map" kind:STATE_KIND_MAP user_key_type:"bytes" value_type:"bytes" feed{}`} {
		_, err := p.declare("", func(d *pb.Declaration) {
			p.must(prototext.Unmarshal([]byte(`keyspace:"plain" key_type:"string" `+text), d))
		})
		p.must(err)
	}
	return p
}

func (p plainJobs) send(text string) error {
	var w pb.WriteRequest
	p.must(prototext.Unmarshal([]byte(text), &w))
	p.sequence++
	w.Route, w.Session, w.Sequence = true, p.session, p.sequence
	_, err := p.write(&w)
	return err
}

func (p plainJobs) read(text string) (answer *pb.Answer, err error) {
	var r pb.ReadRequest
	p.must(prototext.Unmarshal([]byte(text), &r))
	err = p.call(func(conn *grpc.ClientConn) error {
		result, err := pb.NewStateClient(conn).Read(p.t.Context(), &r)
		if err == nil {
			answer = result.GetAnswers()[0]
		}
		return err
	})
	if answer.GetError() != nil {
		return nil, apierr.FromDetail(answer.GetError())
	}
	return answer, err
}

// The key "a" is in key group 81.
const (
	worker7 = `ownership{job:3 worker:7 token:1 `
	putA    = ` mutations{state:5 op:MUTATION_OP_MAP_PUT key:"a" entries{user_key:"u" value:"v"} `
)

func TestOwnershipTimersAndFeedsAreRouted(t *testing.T) {
	p := newPlainJobs(t, cluster.Options{Shards: 3})
	acquire := worker7 + `} mutations{state:3 op:MUTATION_OP_ACQUIRE key_group:81 value:"plain"}`
	p.must(p.send(acquire))
	p.must(p.send(worker7 + `step:1 positions:"p1"}` + putA + `} mutations{state:4 op:MUTATION_OP_TIMER_SET key:"a" time_ms:5}`))
	p.must(p.send(acquire))
	p.refused("a write that follows an older step", p.send(worker7+`step:2 positions:"p2"}`+putA+`}`), base.ErrPosition, "step 1, not 0")
	for query, want := range map[string]func(*pb.Answer) bool{
		`state:3 kind:QUERY_KIND_OWNERS`: func(a *pb.Answer) bool {
			return len(a.Owners) == 1 && string(a.Owners[0].Position) == "p1" && a.Owners[0].Worker == 7 && a.Owners[0].Step == 1
		},
		`state:4 kind:QUERY_KIND_DUE_TIMERS watermark_ms:5`: func(a *pb.Answer) bool { return len(a.Timers) == 1 && a.Timers[0].Namespace == nil },
		`state:5 kind:QUERY_KIND_CHANGES feed_start:FEED_START_OLDEST feed_position{feed:6}`: func(a *pb.Answer) bool {
			return len(a.Changes) == 1 && len(a.FeedPosition.Runs) == 1 && a.FeedPosition.ClusterId != ""
		},
	} {
		a, err := p.read(`route:true queries{key_groups{lo:80 hi:128} ` + query + `}`)
		if err != nil || !want(a) || a.GetKeyGroups().GetLo() != 80 || a.GetKeyGroups().GetHi() != 86 {
			t.Errorf("%s: %v, %v", query, a, err)
		}
	}
	// A client that does not ask for them would fail on the new kinds.
	p.must(p.call(func(conn *grpc.ClientConn) error {
		list, err := pb.NewClusterClient(conn).ListStates(t.Context(), &pb.ListStatesRequest{})
		if err == nil && len(list.GetDeclarations()) != 2 {
			t.Errorf("an older client gets %v", list)
		}
		return err
	}))
}

func TestBadRequestsForJobsAreRefused(t *testing.T) {
	p := newPlainJobs(t, cluster.Options{Nodes: 1})
	p.must(p.send(worker7 + `} mutations{state:3 op:MUTATION_OP_ACQUIRE key_group:81}`))
	type refusal struct {
		cause error
		text  string
	}
	for request, want := range map[string]refusal{
		`ownership{worker:7 token:1}` + putA + `}`:                                      {base.ErrInvalid, "ownership.job"},
		`ownership{job:5 worker:7 token:1}` + putA + `}`:                                {base.ErrWrongKind, "ownership.job"},
		`ownership{job:99 worker:7 token:1}` + putA + `}`:                               {base.ErrUndeclared, "99"},
		`ownership{job:3 token:1}` + putA + `}`:                                         {base.ErrInvalid, "ownership.worker"},
		`ownership{job:3 worker:8 token:1}` + putA + `}`:                                {base.ErrFenced, "stop this worker"},
		worker7 + `positions:"p"}` + putA + `}`:                                         {base.ErrInvalid, "step must be above"},
		worker7 + `step:1 positions:"p"}` + putA + `position:1}`:                        {base.ErrInvalid, "mutations[0].position"},
		worker7 + `step:1 positions:"` + strings.Repeat("p", 4097) + `"}` + putA + `}`:  {base.ErrTooLarge, "ownership.positions[0]"},
		worker7 + `} mutations{state:5 op:MUTATION_OP_CLEAR key:"b"}`:                   {base.ErrFenced, "has no owner"},
		worker7 + `} mutations{state:3 op:MUTATION_OP_ACQUIRE key_group:128}`:           {base.ErrInvalid, "key_group"},
		worker7 + `} mutations{state:3 op:MUTATION_OP_ACQUIRE}`:                         {base.ErrInvalid, "key_group"},
		worker7 + `positions:""} mutations{state:3 op:MUTATION_OP_ACQUIRE key_group:1}`: {base.ErrInvalid, "no positions"},
		worker7 + `} mutations{state:3 op:MUTATION_OP_ACQUIRE key_group:1 value:"\n"}`:  {base.ErrInvalid, "label"},
		`mutations{state:3 op:MUTATION_OP_ACQUIRE key_group:1}`:                         {base.ErrInvalid, "ownership"},
		putA + `follows:3}`: {base.ErrInvalid, "follows"},
		`mutations{state:3 op:MUTATION_OP_CLEAR key:"a"}`:                                          {base.ErrWrongKind, "keelctl job show"},
		`mutations{state:6 op:MUTATION_OP_CLEAR key:"a"}`:                                          {base.ErrWrongKind, "watch the state"},
		`mutations{state:4 op:MUTATION_OP_TIMER_SET key:"a"}`:                                      {base.ErrInvalid, "time_ms"},
		`mutations{state:4 op:MUTATION_OP_TIMER_SET key:"a" time_ms:253402300800000}`:              {base.ErrInvalid, "year 9999"},
		`mutations{state:4 op:MUTATION_OP_TIMER_SET key:"a" time_ms:1 version:1}`:                  {base.ErrInvalid, "version"},
		`mutations{state:5 op:MUTATION_OP_TIMER_SET key:"a" time_ms:1}`:                            {base.ErrWrongKind, "op"},
		putA + `} preconditions{state:4 kind:PRECONDITION_KIND_ABSENT key:"a"}`:                    {base.ErrWrongKind, "consume a timer"},
		`mutations{state:5 op:MUTATION_OP_MAP_REMOVE_RANGE key:"a"}`:                               {base.ErrInvalid, "key_range"},
		`mutations{state:5 op:MUTATION_OP_MAP_REMOVE_RANGE key:"a" key_range{lower:"b" upper:""}}`: {base.ErrInvalid, "swap them"},
		putA + `key_range{}}`: {base.ErrInvalid, "key_range"},
		putA + `count:1}`:     {base.ErrInvalid, "count"},
	} {
		p.refused(request[:min(len(request), 150)], p.send(request), want.cause, want.text)
	}
	const all, changes = `key_groups{hi:128} `, `state:5 kind:QUERY_KIND_CHANGES key_groups{hi:128} `
	start, err := p.read(`shard:1 epoch:1 queries{` + changes + `feed_start:FEED_START_OLDEST feed_position{feed:6}}`)
	if err != nil || len(start.GetChanges()) > 0 {
		t.Fatalf("refused requests have left %v: %v", start, err)
	}
	here := `cluster_id:"` + start.GetFeedPosition().GetClusterId() + `" `
	for query, want := range map[string]refusal{
		`state:5 kind:QUERY_KIND_RANGE key:"a" key_range{lower:"b" upper:"a"}`:        {base.ErrInvalid, "queries[0].key_range"},
		`state:5 kind:QUERY_KIND_RANGE key:"a" key_range{lower:"b"} cursor:"\001Ma"`:  {base.ErrInvalid, "cursor"},
		`state:5 kind:QUERY_KIND_PAGE key:"a" reverse:true`:                           {base.ErrInvalid, "only a query of a range"},
		`state:1 kind:QUERY_KIND_RANGE key:"a" key_range{lower:"b"}`:                  {base.ErrWrongKind, "without bounds"},
		`state:3 kind:QUERY_KIND_OWNERS`:                                              {base.ErrInvalid, "key_groups"},
		`state:3 kind:QUERY_KIND_OWNERS key_groups{lo:200 hi:300}`:                    {base.ErrInvalid, "key_groups"},
		`state:5 kind:QUERY_KIND_GET ` + all:                                          {base.ErrInvalid, "key_groups"},
		`state:6 kind:QUERY_KIND_GET`:                                                 {base.ErrWrongKind, "feed"},
		`state:5 kind:QUERY_KIND_OWNERS ` + all:                                       {base.ErrWrongKind, "kind"},
		`state:5 kind:QUERY_KIND_WATERMARK ` + all:                                    {base.ErrInvalid, "event time"},
		`state:4 kind:QUERY_KIND_DUE_TIMERS ` + all:                                   {base.ErrInvalid, "watermark_ms"},
		`state:4 kind:QUERY_KIND_DUE_TIMERS watermark_ms:18446744073709551615 ` + all: {base.ErrInvalid, "year 9999"},
		`state:1 kind:QUERY_KIND_GET} wait_ms:5 queries{state:1 kind:QUERY_KIND_GET`:  {base.ErrInvalid, "wait_ms"},
		changes:                           {base.ErrInvalid, "feed_position.feed"},
		changes + `feed_start:7`:          {base.ErrInvalid, "feed_start"},
		changes + `feed_position{feed:3}`: {base.ErrCursorExpired, "switched off"},
		changes + `feed_position{feed:6 incarnation:9}`:                                                    {base.ErrCursorExpired, "rolled back"},
		changes + `feed_position{feed:6 runs{key_groups{hi:128}}}`:                                         {base.ErrInvalid, "another cluster"},
		changes + `feed_position{` + here + `feed:6 runs{key_groups{hi:4}} runs{key_groups{lo:5 hi:128}}}`: {base.ErrInvalid, "without holes"},
	} {
		_, err := p.read(`shard:1 epoch:1 queries{` + query + `}`)
		p.refused(query, err, want.cause, want.text)
	}
	for _, id := range []uint32{3, 6} {
		_, err := p.scan(&pb.ScanRequest{State: id})
		p.refused("a scan", err, base.ErrWrongKind, "kind")
	}
}
