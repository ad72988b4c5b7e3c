package overview

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/health"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/internal/console/activity"
)

// history is how many checkpoints and finished operations an overview lists.
const history = 20

// Node is what a Builder needs of its node.
type Node interface {
	Caller
	View() (*meta.View, error)
	RunningReplicas() []*replica.Replica
	Progress(ctx context.Context, v *meta.View, op *meta.Operation) Progress
}

// Progress is how many bytes an operation has copied, of how many, and what it waits for.
type Progress struct {
	Here, Due int64
	Stuck     string
}

// Builder makes overviews, and answers the calls of other nodes that make one.
type Builder struct {
	node     Node
	own      *activity.Recorder
	timeline clusterActivity
	usage    usageCache
}

// New returns a Builder for a node that records its activity in own.
func New(node Node, own *activity.Recorder) *Builder { return &Builder{node: node, own: own} }

// Build describes the cluster of a survey.
func (b *Builder) Build(ctx context.Context, st *health.Survey) *console.Overview {
	v, c := st.View, st.View.Cluster()
	o := &console.Overview{Cluster: string(c.ID), AnsweredBy: string(st.AnsweredBy), Engine: c.Engine,
		KeyGroups: c.KeyGroups, Replication: c.Replication, Problems: st.Diagnose().Console,
		Jobs: jobTable(st.Jobs), Nodes: nodes(st), Groups: groups(st), Checkpoints: checkpoints(v),
		Operations: b.operations(ctx, v), States: b.states(ctx, st), Activity: b.activity(ctx, st)}
	o.Diagnose()
	return o
}

func nodes(st *health.Survey) (out []console.Node) {
	downFor := st.SilentFor()
	for _, rec := range st.View.Nodes() {
		if rec.State == meta.NodeRemoved {
			continue
		}
		node := console.Node{ID: string(rec.ID), Address: rec.GRPCAddr, Zone: rec.Zone, State: string(rec.State),
			Unreachable: st.Unreachable[rec.ID], DownMs: downFor[rec.ID].Milliseconds()}
		for _, ns := range st.Nodes {
			if ns.ID == rec.ID {
				node.Version, node.UptimeMs, node.NotReady = ns.Build, ns.Uptime.Milliseconds(), ns.NotReadyReason
				r := ns.Resources
				node.DiskFree, node.DiskSize = r.DiskFree, r.DiskSize
				node.MemoryUsed, node.MemoryLimit = r.MemoryUsed, r.MemoryLimit
				node.CertificateLeftMs = r.CertificateLeft.Milliseconds()
			}
		}
		out = append(out, node)
	}
	return out
}

func groups(st *health.Survey) (out []console.Group) {
	reported := st.Reported()
	for _, sh := range st.Groups() {
		g := console.Group{Name: sh.ID.String(), Lo: sh.Lo, Hi: sh.Hi, Replicas: []console.Replica{}}
		var applied, term uint64
		for node, s := range reported[sh.ID] {
			applied = max(applied, s.Applied) // not Commit, which counts entries that nobody applies
			if s.State == "leader" && s.Term > term {
				g.Leader, term = string(node), s.Term
			}
		}
		for _, want := range sh.Replicas {
			r := console.Replica{Node: string(want.Node), Voter: want.Voter, State: console.ReplicaMissing}
			if s, ok := reported[sh.ID][want.Node]; ok {
				r.State, r.Lag, r.Bytes, r.Damage = s.State, applied-s.Applied, s.DiskBytes, s.Damage
				r.Votes = s.Voter && s.Damage == "" && s.State != "stopped"
				if s.DamageFound {
					r.Damage = cmp.Or(r.Damage, "a scrub found corruption; the node's log names the file")
				}
			} else if st.Unreachable[want.Node] != "" {
				r.State = console.ReplicaUnreachable
			}
			g.Replicas = append(g.Replicas, r)
		}
		out = append(out, g)
	}
	return out
}

func checkpoints(v *meta.View) (out []console.Checkpoint) {
	all := v.Checkpoints()
	for _, c := range slices.Backward(all[max(0, len(all)-history):]) {
		out = append(out, console.Checkpoint{Number: c.Number, Savepoint: c.Savepoint, Phase: string(c.Phase),
			Error: c.Error, Cancelled: c.Cancelled(), StartedMs: c.CreatedMs, EndedMs: c.EndedMs,
			NewBytes: c.Totals.NewBytes, ReusedBytes: max(0, c.Totals.FullBytes-c.Totals.NewBytes)})
	}
	return out
}

func (b *Builder) operations(ctx context.Context, v *meta.View) []console.Operation {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var running, finished []console.Operation
	for _, rec := range slices.Backward(v.Operations()) {
		op := console.Operation{ID: rec.ID, Kind: rec.Kind, Subject: operationSubject(v, rec.ID), Phase: rec.Phase,
			Running: !rec.Finished(), Error: rec.Error, StartedMs: rec.CreatedMs}
		p := b.node.Progress(ctx, v, rec)
		op.CopiedBytes, op.TotalBytes, op.Error = p.Here, p.Due, cmp.Or(op.Error, p.Stuck)
		if op.Running {
			running = append(running, op)
		} else if len(finished) < history {
			finished = append(finished, op)
		}
	}
	return append(running, finished...)
}

func operationSubject(v *meta.View, id uint64) string {
	if r := v.Rollback(id); r != nil {
		return fmt.Sprintf("to checkpoint %d", r.Checkpoint)
	}
	switch r := v.Rescale(id); {
	case r == nil:
		return ""
	case r.Kind == meta.OperationSplit:
		return fmt.Sprintf("%s at key group %d", r.Left, r.At)
	case r.Kind == meta.OperationMerge:
		return fmt.Sprintf("%s and %s", r.Left, r.Right)
	case r.Kind == meta.OperationReplication:
		return fmt.Sprintf("from %d to %d (%d of %d moves)", r.OldReplication, r.Replication, r.Next, len(r.Moves))
	case r.Kind == meta.OperationMove && len(r.Moves) > 0:
		return fmt.Sprintf("%s from %s to %s", r.Left, r.Moves[0].From, r.Moves[0].To)
	case len(r.Moves) > 0:
		return fmt.Sprintf("%s (%d of %d moves)", r.Node, r.Next, len(r.Moves))
	default:
		return string(r.Node)
	}
}
