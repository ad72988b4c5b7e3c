package rescale

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// Intent is a change that an operator or the Policy asks for.
type Intent struct {
	// Kind is one of the rescale operations of package meta.
	Kind string
	// Token identifies the request across retries.
	Token string
	// Node is the subject of a node operation, or the target of a move.
	Node     base.NodeID
	RaftAddr string
	// From is the source of a move; empty lets the plan choose.
	From base.NodeID
	// Shard is the subject of a shard operation, and Other the second shard of a merge.
	Shard, Other base.GroupID
	// At is the first key group of a split's child; nil is the middle.
	At *int
	// Replication is the wanted number of replicas of each shard.
	Replication int
	// Reduce lets a drain drop the replicas that no node can take.
	Reduce bool

	// The node that plans sets the rest.
	Birth     base.Birth
	Disk      base.DiskID
	Automatic bool
	// Used is the highest epoch and system generation that Node is known to have had.
	Used meta.NodeRejoin
}

// Plan is what an Intent would do.
type Plan struct {
	Summary  string
	Warnings []string
	Spec     meta.RescaleSpec
	// LinkedBytes are reused by hard links on each replica.
	LinkedBytes uint64
	// Operation is the id that Txn starts. Both are zero if there is nothing to do, and
	// Txn alone if a running operation already does it.
	Operation uint64
	Txn       broadcast.Txn
}

type planner struct {
	Plan
	v      *meta.View
	facts  *Facts
	want   Intent
	layout *layout
	// phase is the first one; empty if there is nothing to do.
	phase string
}

// NewPlan checks an intent against the cluster and changes nothing.
func NewPlan(v *meta.View, nowMs uint64, facts *Facts, want Intent) (*Plan, error) {
	if err := cmp.Or(v.RequireVersion(meta.VersionRescale, "rescaling"), v.RefuseDuringRecovery()); err != nil {
		return nil, err
	}
	if v.FoundingUnderWay() {
		return nil, refuse(base.ErrConflict, "operation", "the cluster is being initialized; wait for that (keelctl operation watch 1)")
	}
	if r := v.RunningRollback(); r != nil && want.Kind != meta.OperationReplace {
		return nil, busy("the cluster", r.Operation)
	}
	p := &planner{v: v, facts: facts, want: want, layout: newLayout(v, facts), phase: meta.PhaseMove}
	p.Spec.Token, p.Spec.Automatic = want.Token, want.Automatic
	plan := map[string]func() error{
		meta.OperationAdd: p.add, meta.OperationReplace: p.replace, meta.OperationDrain: p.drain, meta.OperationRemove: p.drain,
		meta.OperationUndrain: p.undrain, meta.OperationSplit: p.split, meta.OperationMerge: p.merge, meta.OperationMove: p.move,
		meta.OperationRebalance: p.rebalance, meta.OperationReplication: p.setReplication,
	}[want.Kind]
	if plan == nil {
		return nil, refuse(base.ErrInvalid, "kind", "%q is not a rescale operation", want.Kind)
	}
	if err := plan(); err != nil {
		return nil, err
	}
	p.warnOfSilentNodes()
	if p.phase != "" {
		txn, op, err := meta.StartOperationTxn(v, nowMs, want.Kind, p.phase, p.Spec)
		if err != nil {
			return nil, err
		}
		p.Operation, p.Txn = op.ID, meta.Join(p.Txn, txn)
	}
	return &p.Plan, nil
}

// warnOfSilentNodes names the members that a plan has to do without, except its subject.
func (p *planner) warnOfSilentNodes() {
	for _, n := range p.v.Nodes() {
		if n.State == meta.NodeMember && !p.facts.Up[n.ID] && n.ID != p.want.Node {
			p.Warnings = append(p.Warnings, fmt.Sprintf("node %s does not answer and is left out; start it, or replace or remove it", n.ID))
		}
	}
}

// Started returns the operation that a request with this token has started, or nil.
func Started(v *meta.View, token string) *meta.Rescale {
	return newest(v, func(r *meta.Rescale) bool { return token != "" && r.Token == token })
}

func newest(v *meta.View, match func(*meta.Rescale) bool) *meta.Rescale {
	all := v.Operations()
	for i := len(all) - 1; i >= 0; i-- {
		if r := v.Rescale(all[i].ID); r != nil && match(r) {
			return r
		}
	}
	return nil
}

// also adds a change that commits together with the start of the operation.
func (p *planner) also(txn broadcast.Txn, err error) error {
	p.Txn = meta.Join(p.Txn, txn)
	return err
}

func busy(what string, op *meta.Operation) error {
	return refuse(base.ErrConflict, "operation", "%s is busy with operation %d (%s); wait for it (keelctl operation watch %d) or abort it", what, op.ID, op.Kind, op.ID)
}

// idleShard returns a shard that has a quorum and that no operation holds.
func (p *planner) idleShard(id base.GroupID) (*meta.Shard, error) {
	rec := p.v.Shard(id)
	if rec == nil {
		return nil, refuse(base.ErrNotFound, "shard", "there is no shard %s; see keelctl shard list", id)
	}
	if op := holder(p.v, id, 0); op != nil {
		return nil, busy(fmt.Sprintf("shard %s", id), op.Operation)
	}
	return rec, hasQuorum(rec, p.facts)
}

func hasQuorum(rec *meta.Shard, facts *Facts) error {
	voters, voting := rec.Voters(), facts.Shards[rec.ID].Voting
	if 2*len(voting) > len(voters) {
		return nil
	}
	away := slices.DeleteFunc(slices.Clone(voters), func(n base.NodeID) bool { return slices.Contains(voting, n) })
	return refuse(base.ErrPrecondition, "shard", "only %d of the %d replicas of %s answer, which is no quorum; bring the nodes %v back first, or, if they are lost for good, run: %s",
		len(voting), len(voters), rec.ID, away, RecoverCommand(away))
}

// RecoverCommand is the remedy for a group whose majority was on nodes that are lost for good.
func RecoverCommand(lost []base.NodeID) string {
	names := make([]string, len(lost))
	for i, n := range lost {
		names[i] = string(n)
	}
	return "keelctl cluster recover --lost " + strings.Join(names, ",") + " --dry-run"
}

// hints returns the texts of refusals.
func hints(refusals []error) (texts []string) {
	for _, err := range refusals {
		if refusal := (*base.Error)(nil); errors.As(err, &refusal) {
			texts = append(texts, refusal.Hint)
		}
	}
	return texts
}

func (p *planner) knownNode(id base.NodeID) (*meta.Node, error) {
	rec := p.v.Node(id)
	if rec == nil || rec.State == meta.NodeRemoved {
		return nil, refuse(base.ErrNotFound, "node", "%q is not a node of this cluster; see keelctl node list", id)
	}
	return rec, nil
}

// idleNode returns a node that is not the subject of a running operation.
func (p *planner) idleNode(id base.NodeID) (*meta.Node, error) {
	rec, err := p.knownNode(id)
	for _, op := range p.v.RunningRescales() {
		if op.Node == id && id != "" {
			return nil, busy(fmt.Sprintf("node %s", id), op.Operation)
		}
	}
	return rec, err
}

// usable refuses a node that cannot take replicas now.
func (p *planner) usable(id base.NodeID) error {
	rec, err := p.idleNode(id)
	switch {
	case err != nil:
		return err
	case rec.State != meta.NodeMember:
		return refuse(base.ErrPrecondition, "node", "node %s is %s and takes no replicas; choose another, or run: keelctl node drain %s --undo", id, rec.State, id)
	case !p.facts.Up[id]:
		return refuse(base.ErrPrecondition, "node", "node %s does not answer; start it, or replace or remove it", id)
	}
	return nil
}

func nodesOf(rec *meta.Shard) []base.NodeID {
	nodes := make([]base.NodeID, len(rec.Replicas))
	for i, r := range rec.Replicas {
		nodes[i] = r.Node
	}
	return nodes
}
