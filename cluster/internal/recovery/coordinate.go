package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/snapshot"
)

// Request asks for a recovery. Repeating it returns the operation that runs, or starts
// another if that one's sources or nodes have been lost since.
type Request struct {
	Lost   []base.NodeID `json:"lost"`
	DryRun bool          `json:"dryRun,omitempty"`
	// AllowEmpty lets key groups without a source continue empty.
	AllowEmpty bool `json:"allowEmpty,omitempty"`
}

const (
	// briefSurvey bounds a survey that reads no files.
	briefSurvey = 2*reachTimeout + time.Second
	listTimeout = 10 * time.Second
)

// Recover plans a recovery and, unless it is a dry run, commits it.
func (m *Manager) Recover(ctx context.Context, req Request) (*Plan, error) {
	if len(req.Lost) == 0 {
		return nil, base.Invalid("lost", "name the nodes that are lost for good; keelctl cluster status shows which do not answer")
	}
	if slices.Contains(req.Lost, m.opts.NodeID) {
		return nil, errAlive(m.opts.NodeID)
	}
	req.Lost = slices.Compact(slices.Sorted(slices.Values(req.Lost)))
	return m.recover(ctx, req, false)
}

// attempt is one request at its coordinator.
type attempt struct {
	*Manager
	Request
	facts
	system *system.System
	// end is that of the log that the view previews.
	end   raftgroup.Position
	notes []string
}

func (m *Manager) recover(ctx context.Context, req Request, forwarded bool) (*Plan, error) {
	s, err := m.host.System()
	if err != nil {
		return nil, err
	}
	a := &attempt{Manager: m, Request: req, system: s, facts: facts{lost: req.Lost}}
	coordinator, err := a.findCoordinator(ctx)
	if err != nil {
		return nil, err
	}
	if coordinator != m.opts.NodeID && !forwarded {
		plan := &Plan{}
		return plan, m.call(ctx, coordinator, message{Recover: &req}, plan)
	}
	select {
	case m.coordinating <- struct{}{}:
		defer func() { <-m.coordinating }()
	case <-ctx.Done():
		return nil, errChanged("another recovery is being planned")
	}
	return a.run(ctx)
}

// findCoordinator returns the system group's leader, or the survivor with its newest log. So
// requests that arrive at different nodes meet at one.
func (a *attempt) findCoordinator(ctx context.Context) (base.NodeID, error) {
	v, _, err := a.system.Preview()
	if err != nil {
		return "", err
	}
	brief, cancel := context.WithTimeout(ctx, briefSurvey)
	defer cancel()
	surveys, _ := a.ask(brief, survivorsIn(v, a.Lost), surveyRequest{}) // a newer view may not list the silent ones
	members := membersOf(surveys, base.SystemGroup)
	if len(members) == 0 {
		return "", refuse(base.ErrNotReady, "node", "node %s has no copy of the cluster's metadata; ask a node that has its data directory", a.opts.NodeID)
	}
	best := newest(members)
	if i := slices.IndexFunc(members, func(m Member) bool { return m.Leads }); i >= 0 {
		best = members[i]
	}
	a.takeOver = !canElect(members)
	return nodeOf(best.Replica), nil
}

// survivorsIn lists the nodes that must answer, in the order of their ids.
func survivorsIn(v *meta.View, lost []base.NodeID) (nodes []base.NodeID) {
	for _, rec := range v.Nodes() {
		if (rec.State == meta.NodeMember || rec.State == meta.NodeDraining) && !slices.Contains(lost, rec.ID) {
			nodes = append(nodes, rec.ID)
		}
	}
	return nodes
}

// ask returns the surveys of the nodes that answer, and an error about the first that does not.
func (m *Manager) ask(ctx context.Context, nodes []base.NodeID, q surveyRequest) (surveys []*Survey, err error) {
	type answer struct {
		Survey
		err error
	}
	for i, got := range each(nodes, func(node base.NodeID) (a answer) {
		a.err = m.call(ctx, node, message{Survey: &q}, &a.Survey)
		return a
	}) {
		switch {
		case got.err == nil:
			surveys = append(surveys, &got.Survey)
		case err != nil:
		case errors.Is(got.err, base.ErrUnsupported):
			err = errOldBuild(nodes[i])
		default:
			err = refuse(base.ErrPrecondition, "lost", "node %s does not answer (%s); start it, or add it to --lost if it is lost for good", nodes[i], got.err.Error())
		}
	}
	return surveys, err
}

func (a *attempt) run(ctx context.Context) (*Plan, error) {
	d, err := a.plan(ctx)
	if err != nil {
		return nil, err
	}
	if !d.changes {
		return a.unchanged(d), nil
	}
	if err := a.checkSources(d); err != nil || a.DryRun {
		return &d.Plan, err
	}
	// From here on the caller's patience does not count: a hold must be used or released.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), holdTime/2)
	defer cancel()
	stop := context.AfterFunc(a.system.Ctx, cancel)
	defer stop()
	nodes := survivorsIn(a.view, a.Lost)
	err = a.holdAll(ctx, nodes, hold{Incarnation: a.view.Cluster().Incarnation + 1, Muted: d.replaced})
	if err == nil {
		failpoint.Hit("cluster.recover.held")
		d, err = a.commit(ctx, d.replaced)
	}
	if err == nil {
		failpoint.Hit("cluster.recover.committed")
		a.opts.Logger.Warn("recovering the cluster", "lost", a.Lost, "operation", d.Operation, "incarnation", uint64(d.Incarnation))
		return &d.Plan, nil
	}
	if base.OutcomeOf(err) == base.OutcomeNotApplied {
		release, cancel := context.WithTimeout(a.system.Ctx, briefSurvey)
		defer cancel()
		_ = a.holdAll(release, nodes, hold{}) // elsewhere it expires
	}
	return nil, err
}

// unchanged describes the cluster as it is, with the recovery that still runs.
func (a *attempt) unchanged(d *decision) *Plan {
	plan := &Plan{Incarnation: a.view.Cluster().Incarnation, Steps: d.Steps, Notes: d.Notes}
	for i := range plan.Steps {
		plan.Steps[i].Next = plan.Steps[i].Group
	}
	if op := a.view.RunningRecovery(); op != nil {
		plan.Operation = op.ID
	} else {
		plan.Notes = append(plan.Notes, "there is nothing to recover: the nodes are already removed, and every group has a majority")
	}
	return plan
}

func (a *attempt) holdAll(ctx context.Context, nodes []base.NodeID, h hold) error {
	for i, err := range each(nodes, func(node base.NodeID) error { return a.call(ctx, node, message{Hold: &h}, nil) }) {
		if err != nil {
			return errChanged(fmt.Sprintf("node %s could not prepare (%s)", nodes[i], err.Error()))
		}
	}
	return nil
}

// plan gathers the facts and decides.
func (a *attempt) plan(ctx context.Context) (*decision, error) {
	var err error
	if a.takeOver {
		a.view, a.end, err = a.system.Preview()
	} else {
		a.view, err = a.system.Sync(ctx)
	}
	if err == nil {
		err = a.checkRequest()
	}
	if err == nil {
		err = a.surveySurvivors(ctx)
	}
	if err != nil {
		return nil, err
	}
	a.notes = nil
	if err := a.checkStoreIsNotAhead(ctx); err != nil {
		return nil, err
	}
	d, err := a.decideWithCheckpoint(ctx)
	if err != nil {
		return nil, err
	}
	d.Notes = append(d.Notes, a.notes...)
	return d, nil
}

func (a *attempt) checkRequest() error {
	v := a.view
	if v.Cluster() == nil || v.FoundingUnderWay() {
		return refuse(base.ErrPrecondition, "cluster", "the survivors never saw the initialization finish; initialize a new cluster on empty data directories")
	}
	for _, node := range a.Lost {
		if v.Node(node) == nil {
			return refuse(base.ErrNotFound, "lost", "%q is not a node of this cluster; see keelctl node list", node)
		}
	}
	if !slices.Contains(survivorsIn(v, a.Lost), a.opts.NodeID) {
		return refuse(base.ErrPrecondition, "node", "node %s is not a member; ask another surviving node", a.opts.NodeID)
	}
	return nil
}

func (a *attempt) surveySurvivors(ctx context.Context) (err error) {
	nodes := slices.DeleteFunc(survivorsIn(a.view, a.Lost), func(node base.NodeID) bool { return node == a.opts.NodeID })
	nodes = slices.Insert(nodes, 0, a.opts.NodeID)
	brief, cancel := context.WithTimeout(ctx, briefSurvey)
	defer cancel()
	a.surveys, err = a.ask(brief, nodes, surveyRequest{Lost: a.Lost})
	for _, s := range a.surveys {
		if len(s.Reaches) > 0 {
			return errAlive(s.Reaches[0])
		}
		if s.MaxVersion < meta.Version4 {
			return errOldBuild(s.Node)
		}
	}
	if err != nil {
		return err
	}
	if a.surveys, err = a.ask(ctx, nodes, surveyRequest{Copies: true}); err != nil {
		return errChanged(err.Error())
	}
	if members := membersOf(a.surveys, base.SystemGroup); a.takeOver && (canElect(members) || newest(members).Last != a.end) { // RC3
		return errChanged("the system group has changed")
	}
	return nil
}

// checkStoreIsNotAhead refuses survivors that missed a whole checkpoint. Continuing from them
// would lose more than a restore, and would delete that checkpoint as garbage.
func (a *attempt) checkStoreIsNotAhead(ctx context.Context) error {
	if !a.takeOver || a.opts.Objects == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	cluster := a.view.Cluster().ID
	switch latest, err := snapshot.Latest(ctx, a.opts.Objects, cluster); {
	case err == nil && latest >= a.view.NextCheckpoint():
		return refuse(base.ErrPrecondition, "checkpoint", "checkpoint %d in the object store is newer than anything the survivors have; "+
			"restore it into a new cluster instead: keelctl cluster init --restore %s/%[1]d", latest, cluster)
	case err != nil && (ctx.Err() != nil || !errors.Is(err, base.ErrNotFound)):
		a.notes = append(a.notes, fmt.Sprintf("the object store cannot be listed (%v); if the survivors were down before the loss, "+
			"it may have a newer checkpoint, which the recovered cluster would delete", err))
	}
	return nil
}

// checkSources lets a dry run show what would be emptied.
func (a *attempt) checkSources(d *decision) error {
	empty := d.withoutSource()
	if len(empty) == 0 || a.AllowEmpty {
		return nil
	}
	text := fmt.Sprintf("no surviving replica or checkpoint has the key groups %v; bring back a node that has them, "+
		"or pass --allow-empty to continue with those key groups empty", empty)
	if a.DryRun {
		d.Notes = append(d.Notes, text)
		return nil
	}
	return refuse(base.ErrPrecondition, "allow_empty", "%s", text)
}

// commit plans again, now that the held groups stand still, and commits that plan.
func (a *attempt) commit(ctx context.Context, held []base.GroupID) (*decision, error) {
	d, err := a.plan(ctx)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(d.replaced, func(id base.GroupID) bool { return !slices.Contains(held, id) }) || len(d.replaced) != len(held) {
		return nil, errChanged("the shards have changed")
	}
	if err := a.checkSources(d); err != nil {
		return nil, err
	}
	for i := range d.recovery.Shards {
		if rec := &d.recovery.Shards[i]; rec.Birth == 0 {
			rec.Birth = a.host.NewBirth()
		}
	}
	if a.takeOver {
		return d, a.force(ctx, d)
	}
	_, err = a.system.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		if d.Operation != 0 && v.Cluster().Recovery.Operation == d.Operation { // the answer was lost
			return broadcast.Txn{}, nil
		}
		if !sameLayout(v, a.view) {
			return broadcast.Txn{}, errChanged("the nodes, shards or operations have changed")
		}
		return a.txn(v, d)
	})
	return d, err
}

func (a *attempt) txn(v *meta.View, d *decision) (broadcast.Txn, error) {
	txn, op, err := meta.RecoveryTxn(v, a.host.WallMs(), d.recovery)
	if err == nil {
		d.Operation = op.ID
	}
	return txn, err
}

// sameLayout compares what a plan depends on. An operation that only waits may have changed.
func sameLayout(a, b *meta.View) bool {
	return a.Cluster().Revision == b.Cluster().Revision && a.NextOperationID() == b.NextOperationID() &&
		slices.EqualFunc(a.Shards(), b.Shards(), func(x, y *meta.Shard) bool { return x.Revision == y.Revision }) &&
		slices.EqualFunc(a.Operations(), b.Operations(), func(x, y *meta.Operation) bool { return x.Phase == y.Phase })
}

func (a *attempt) force(ctx context.Context, d *decision) error {
	txn, err := a.txn(a.view, d)
	if err != nil {
		return err
	}
	var term uint64
	var others []base.ReplicaID
	for _, m := range membersOf(a.surveys, base.SystemGroup) {
		if term = max(term, m.Term+1); m.Replica != a.system.Replica {
			others = append(others, m.Replica)
		}
	}
	if err := a.system.Force(a.view, a.end, term, txn, others); err != nil {
		return err
	}
	if _, err := a.system.Sync(ctx); err != nil {
		return fmt.Errorf("waiting for the system group after its takeover: %w: %s", base.ErrOutcomeUnknown, err.Error())
	}
	return nil
}

func refuse(cause *base.Sentinel, field, format string, args ...any) error {
	return &base.Error{Cause: cause, Field: field, Ordinal: -1, Hint: fmt.Sprintf(format, args...)}
}

func errAlive(node base.NodeID) error {
	return refuse(base.ErrPrecondition, "lost", "node %s is alive; name only nodes that are lost for good. To take out a running node, use keelctl node remove", node)
}

func errOldBuild(node base.NodeID) error {
	return refuse(base.ErrPrecondition, "node", "node %s runs a build that cannot recover a cluster; restart it with the new build", node)
}

// errChanged makes the client repeat the request.
func errChanged(what string) error {
	return &base.Error{Cause: base.ErrNotReady, Ordinal: -1, RetryAfter: 200 * time.Millisecond, Hint: what + "; the recovery has not started, repeat the command"}
}
