package health

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/zones"
	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/internal/net/certs"
)

const (
	// fullDiskPercent is the use of a disk from which the status warns.
	fullDiskPercent = 85
	// clockTolerance is well above the time that the nodes' answers can be apart.
	clockTolerance = 10 * time.Second
	// stuckAfter is how long an operation may wait for one thing before the status names it.
	stuckAfter = time.Minute
)

// findings returns the shards with too few replicas, and the warnings.
func (s *Survey) findings() []console.Problem {
	warnings := slices.Concat(s.lowReplication(), s.zoneRisks(), s.shardClocks(), s.nodeWarnings(),
		s.waitingOperations(), s.unfinishedUpgrade(), s.jobWarnings())
	for i := range warnings {
		warnings[i].Warning = true
	}
	return append(s.underReplicated(), warnings...)
}

func (s *Survey) members() (nodes []*meta.Node) {
	return slices.DeleteFunc(slices.Clone(s.View.Nodes()),
		func(n *meta.Node) bool { return n.State != meta.NodeMember })
}

func (s *Survey) underReplicated() (out []console.Problem) {
	want := s.View.Cluster().Replication
	short := map[int][]string{}
	for _, rec := range s.View.Shards() {
		if have := len(rec.Voters()); have < want {
			short[have] = append(short[have], rec.ID.String())
		}
	}
	p := console.Problem{Title: "Under-replicated shards", Remedy: "Add the missing replicas with:",
		Command: fmt.Sprintf("keelctl cluster set-replication %d", want)}
	running := s.View.RunningRescales()
	switch i := slices.IndexFunc(running, func(r *meta.Rescale) bool { return r.Kind == meta.OperationReplication }); {
	case i >= 0:
		p.Remedy, p.Command = "They are being added; follow that with:",
			fmt.Sprintf("keelctl operation watch %d", running[i].ID)
	case len(s.members()) < want:
		p.Remedy = fmt.Sprintf("Only %d nodes can take replicas. Add nodes (keelctl node add) or undo a drain "+
			"(keelctl node drain ID --undo), then run:", len(s.members()))
	case s.View.Version() < meta.Version4:
		p.Remedy = "Finalize the upgrade (keelctl cluster upgrade finalize), then run:"
	}
	for _, have := range slices.Sorted(maps.Keys(short)) {
		p.Cause = fmt.Sprintf("only %d of %d replicas exist of %s", have, want, console.ShortList(short[have]))
		out = append(out, p)
	}
	return out
}

func (s *Survey) lowReplication() []console.Problem {
	have, nodes := s.View.Cluster().Replication, len(s.members())
	if have >= meta.DefaultReplication || nodes < meta.DefaultReplication {
		return nil
	}
	cause := "each shard has one replica, so the loss of one node stops its shards and the loss of one disk loses " +
		"their data"
	if have == 2 {
		cause = "each shard has two replicas, so it stops when either of their nodes is down"
	}
	return []console.Problem{{Title: "No fault tolerance", Cause: cause,
		Remedy: fmt.Sprintf("There are %d nodes, so run:", nodes), Command: "keelctl cluster set-replication 3"}}
}

// zoneRisks names the zones whose loss would stop a group that survives the loss of any one node.
func (s *Survey) zoneRisks() (out []console.Problem) {
	used := map[string]bool{}
	for _, n := range s.members() {
		used[n.Zone] = true
	}
	exposed := map[string][]string{}
	for _, g := range s.Groups() {
		var in []string
		for _, r := range g.Replicas {
			if rec := s.View.Node(r.Node); rec != nil && r.Voter {
				in = append(in, rec.Zone)
			}
		}
		if zone := zones.Critical(in); zone != "" && len(in) > 2 && len(used) > 1 {
			exposed[zone] = append(exposed[zone], g.ID.String())
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(exposed)) {
		out = append(out, console.Problem{Title: "A zone holds too many voters",
			Cause: fmt.Sprintf("the loss of zone %q would leave no quorum in %s", zone,
				console.ShortList(exposed[zone])),
			Remedy:  "Use an odd replication and nodes in at least three zones, then run:",
			Command: "keelctl cluster rebalance"})
	}
	return out
}

func (s *Survey) shardClocks() (out []console.Problem) {
	var ahead, behind []string
	var most, least time.Duration
	for _, ns := range s.Nodes {
		for _, g := range ns.Groups {
			if g.ClockAhead > raftgroup.FarOff {
				ahead, most = append(ahead, g.Group.String()), max(most, g.ClockAhead)
			} else if g.ClockAhead < -raftgroup.FarOff {
				behind, least = append(behind, g.Group.String()), min(least, g.ClockAhead)
			}
		}
	}
	if len(ahead) > 0 {
		out = append(out, console.Problem{Title: "Shard clock far ahead",
			Cause: fmt.Sprintf("the clock of %s is up to %v ahead of the nodes' clocks, which can prevent merges",
				console.ShortList(ahead), most.Round(time.Second)),
			Remedy: `Correct the nodes' clocks if they are behind. ` +
				`Otherwise see "Clocks that were far ahead" in docs/ttl.md.`})
	}
	if len(behind) > 0 {
		out = append(out, console.Problem{Title: "Node clocks have jumped forward",
			Cause: fmt.Sprintf("the nodes' clocks are up to %v ahead of the clock of %s", -least.Round(time.Second),
				console.ShortList(behind)),
			Remedy: "If they are wrong, correct them before you restart a node: a new leader would expire values by " +
				"them."})
	}
	return out
}

func (s *Survey) nodeWarnings() (out []console.Problem) {
	for _, ns := range s.Nodes {
		r, id := ns.Resources, ns.ID
		if certs.NeedsRenewal(r.CertificateLeft, r.CertificateLifetime) {
			out = append(out, console.Problem{Title: "Certificate expires soon",
				Cause: fmt.Sprintf("the certificate of node %s, or its CA, expires in %v", id,
					r.CertificateLeft.Round(time.Second)),
				Remedy: "Replace the files in its --certs-dir (keelctl certs node --overwrite, or your CA); it needs " +
					"no restart."})
		}
		if r.LostFiles != "" {
			out = append(out, console.Problem{Title: "Files were deleted", Remedy: "Find what did it, and stop it.",
				Cause: fmt.Sprintf("files were deleted or replaced under node %s, which wrote them again (%s)",
					id, r.LostFiles)})
		}
		if used := r.DiskSize - r.DiskFree; r.DiskSize > 0 && used/fullDiskPercent > r.DiskSize/100 {
			out = append(out, console.Problem{Title: "Disk almost full",
				Cause:  fmt.Sprintf("the disk of node %s is %.0f %% full", id, 100*float64(used)/float64(r.DiskSize)),
				Remedy: "Enlarge it, or add a node and run:", Command: "keelctl cluster rebalance"})
		}
		off := time.Duration(int64(r.ClockMs)-int64(s.NowMs)) * time.Millisecond
		if r.ClockMs != 0 && off.Abs() > clockTolerance {
			out = append(out, console.Problem{Title: "Clocks differ",
				Cause: fmt.Sprintf("the clocks of the nodes %s and %s differ by %v", id, s.AnsweredBy,
					off.Abs().Round(time.Second)),
				Remedy: "Fix their time synchronization."})
		}
	}
	return out
}

func (s *Survey) waitingOperations() (out []console.Problem) {
	for _, op := range s.View.RunningRescales() {
		if op.Error != "" && s.NowMs > op.UpdatedMs+uint64(stuckAfter.Milliseconds()) {
			out = append(out, console.Problem{Title: "An operation is waiting",
				Cause:  fmt.Sprintf("operation %d (%s) is waiting: %s", op.ID, op.Kind, op.Error),
				Remedy: "Follow it with:", Command: fmt.Sprintf("keelctl operation watch %d", op.ID)})
		}
	}
	return out
}

func (s *Survey) unfinishedUpgrade() []console.Problem {
	next := s.View.Version() + 1
	if len(s.Nodes) == 0 || len(s.Unreachable) > 0 ||
		slices.ContainsFunc(s.Nodes, func(ns Node) bool { return !ns.Supports.Has(next) }) {
		return nil
	}
	return []console.Problem{{Title: "Upgrade not finalized",
		Cause:  fmt.Sprintf("every node supports a newer cluster version than %d", s.View.Version()),
		Remedy: "When you no longer need to downgrade, run:", Command: "keelctl cluster upgrade finalize"}}
}
