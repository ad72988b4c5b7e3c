package cluster

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/raftfsm"
)

// ShardSessions is what a node's replica remembers: how many sessions, and the
// system revision of the last forgetting.
func (n *Node) ShardSessions(g base.GroupID) (sessions int, forgotten base.Revision, err error) {
	r, err := n.replicaOf(g)
	if err != nil {
		return 0, 0, err
	}
	h := r.Machine().Header()
	return int(h.Sessions), h.Forgotten, nil
}

// ViewShard opens a view of a node's replica, as a scan does.
func (n *Node) ViewShard(g base.GroupID) (*raftfsm.ReadView, error) {
	r, err := n.replicaOf(g)
	if err != nil {
		return nil, err
	}
	return r.Machine().View()
}

// ShardSize is what the automatic split hears of a node's replica.
func (n *Node) ShardSize(g base.GroupID) (bytes uint64, settling bool) {
	r, err := n.replicaOf(g)
	if err != nil {
		return 0, true
	}
	st := r.Status()
	return st.DiskBytes, st.Settling
}

// BranchedTrees lists the trees of a branched state in a node's replica.
func (n *Node) BranchedTrees(g base.GroupID, id engine.FamilyID) (trees []branch.Backlog, err error) {
	r, err := n.replicaOf(g)
	if err != nil {
		return nil, err
	}
	v, err := r.Machine().View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	err = v.Layout().WalkBranched(v.Engine(), id, v.Range, func(r branch.Record) bool {
		if r.Tree != nil {
			trees = append(trees, *r.Tree)
		}
		return true
	})
	return trees, err
}

// ProposeAs proposes one write at this leader as if its copy of the metadata
// were of another revision, past all early checks.
func (n *Node) ProposeAs(g base.GroupID, revision base.Revision, req *raftfsm.Request) (raftfsm.Result, error) {
	r, err := n.replicaOf(g)
	if err != nil {
		return raftfsm.Result{}, err
	}
	if err := r.ForceGroups(req); err != nil {
		return raftfsm.Result{}, err
	}
	encoded, err := raftfsm.AppendRequest(nil, req)
	if err != nil {
		return raftfsm.Result{}, err
	}
	out, err := r.Command(r.Ctx, raftfsm.AppendWrite(nil, r.Machine().Header().ClockMs, revision, encoded))
	if err != nil {
		return raftfsm.Result{}, err
	}
	if len(out.Results) != 1 {
		return raftfsm.Result{}, errors.New("not one result")
	}
	return out.Results[0], nil
}

// StoreFamilies lists the families that exist in a replica's live store.
func (n *Node) StoreFamilies(g base.GroupID) ([]engine.FamilyID, error) {
	r, err := n.replicaOf(g)
	if err != nil {
		return nil, err
	}
	store, release, err := r.Machine().Store()
	if err != nil {
		return nil, err
	}
	defer release()
	return slices.Sorted(maps.Keys(store.Families())), nil
}

// CountsAsVoter says whether this node, asked whether a replica may be given up,
// would count the one on another node as healthy.
func (n *Node) CountsAsVoter(ctx context.Context, g base.GroupID, node base.NodeID) bool {
	v, err := n.metaView()
	if err != nil {
		return false
	}
	for _, r := range v.Shard(g).Replicas {
		if r.Node == node {
			return n.votes(ctx, g, r)
		}
	}
	return false
}

// ForgetRaftLog leaves a directory as a crash leaves it that comes right after
// the node has noted that its next Raft log is a new one.
func ForgetRaftLog(dir string, node base.NodeID, engine string) error {
	id, err := openIdentity(dir, node, engine)
	if err != nil {
		return err
	}
	n := &Node{opts: Options{DataDir: dir}}
	n.mu.identity = *id
	return n.forgetLog()
}

// SystemSnapshot takes a snapshot of the system group at its leader and returns
// what sends it to a node, as a request of this term that was delayed.
func (n *Node) SystemSnapshot() (send func(to base.NodeID) error, err error) {
	s := n.system.Load()
	f := s.Raft.Snapshot()
	if err := f.Error(); err != nil {
		return nil, err
	}
	meta, rc, err := f.Open()
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(rc)
	if err != nil {
		return nil, err
	}
	term := s.Raft.CurrentTerm()
	return func(to base.NodeID) error {
		args := &raft.InstallSnapshotRequest{
			RPCHeader:       raft.RPCHeader{ProtocolVersion: 3, ID: []byte(s.Replica), Addr: []byte(n.opts.NodeID)},
			SnapshotVersion: meta.Version, Term: term, Leader: []byte(n.opts.NodeID), LastLogIndex: meta.Index, LastLogTerm: meta.Term,
			Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex, Size: int64(len(data))}
		var resp raft.InstallSnapshotResponse
		err := s.Wire.InstallSnapshot(raft.ServerID(base.MakeReplicaID(to, 1)), raft.ServerAddress(to), args, &resp, bytes.NewReader(data))
		if err == nil && !resp.Success {
			err = errors.New("refused")
		}
		return err
	}, nil
}

// PreferredLeader is the node that is to lead a shard when it can.
func (n *Node) PreferredLeader(g base.GroupID) (base.NodeID, error) {
	rec, err := n.shardRecord(g)
	if err != nil {
		return "", err
	}
	return rec.PreferredLeader, nil
}

// SystemVoters is how many voters the system group has by this node's newest
// configuration.
func (n *Node) SystemVoters() int {
	voters, _, err := n.system.Load().Voters()
	if err != nil {
		return 0
	}
	return len(voters)
}

// SystemState is the revision of this node's copy of the metadata and the last
// index of its log.
func (n *Node) SystemState() (revision base.Revision, last uint64) {
	s := n.system.Load()
	last, _ = s.Log.LastIndex()
	return s.Store.Snapshot().Revision(), last
}

// CutShardLog takes a snapshot of this node's replica of a shard and keeps nothing of
// the log before it.
func (n *Node) CutShardLog(ctx context.Context, g base.GroupID) error {
	n.mu.Lock()
	r := n.mu.replicas[g]
	n.mu.Unlock()
	return r.Backup().CutLogOnce(ctx)
}

// SnapshotUnflushed takes a snapshot of this node's replica as the check for lost ones does: without a flush.
func (n *Node) SnapshotUnflushed(g base.GroupID) error {
	n.mu.Lock()
	r := n.mu.replicas[g]
	n.mu.Unlock()
	return r.Raft.Snapshot().Error()
}

// CompactSystem takes a snapshot of this node's copy of the metadata and cuts the
// log to its end.
func (n *Node) CompactSystem() error {
	s := n.system.Load()
	rc := s.Raft.ReloadableConfig()
	rc.TrailingLogs = 0
	if err := s.Raft.ReloadConfig(rc); err != nil {
		return err
	}
	return s.Raft.Snapshot().Error()
}

// NotedRevision is the revision of the metadata that a restart of this node would
// begin with at least.
func (n *Node) NotedRevision() base.Revision {
	return n.system.Load().Noted()
}

// WaitMetadata waits until this node's copy of the metadata is at least rev.
func (n *Node) WaitMetadata(ctx context.Context, rev base.Revision) error {
	return n.system.Load().Store.WaitForRevision(ctx, rev)
}

// MetadataSum is a checksum of all keys and values of the metadata, as of now.
func (n *Node) MetadataSum(ctx context.Context) (string, error) {
	s := n.system.Load()
	if _, err := s.Sync(ctx); err != nil {
		return "", err
	}
	h := sha256.New()
	s.Store.Snapshot().Scan("", "", func(key string, e *broadcast.Entry) bool {
		fmt.Fprintf(h, "%q=%q;", key, e.Value)
		return true
	})
	return hex.EncodeToString(h.Sum(nil)), nil
}

// Term is the term of this node's replica.
func (n *Node) Term(id base.GroupID) uint64 { return n.groupForPoll(id).Raft.CurrentTerm() }

// FeelPulses looks at every group now, beside the look that goes on by itself.
func (n *Node) FeelPulses() {
	for _, g := range n.groups() {
		g.FeelPulse()
	}
}

// PulsesSince fails while the main loop of a group has not answered since t.
func (n *Node) PulsesSince(t time.Time) error {
	for _, g := range n.groups() {
		if age, ever := g.Pulse.Loop.Age(t); !ever || age > 0 {
			return fmt.Errorf("%s has not answered", g.ID)
		}
	}
	return nil
}

// HashAsLeader asks this node's replica for its hashes as if it led the shard.
func (n *Node) HashAsLeader(ctx context.Context, g base.GroupID, mark uint64) error {
	r, err := n.replicaOf(g)
	if err == nil {
		_, err = r.HashAt(ctx, replica.Request{Group: g, Mark: mark, To: n.opts.NodeID})
	}
	return err
}

// MaxOpening bounds the replicas that are opened or closed at once.
func MaxOpening() int { return maxOpening() }

// GiveUp has this node's replica replaced as if a scrub had found it damaged.
// judged, if set, is called when the others were found to be a quorum.
func (n *Node) GiveUp(g base.GroupID, judged func()) error {
	r, err := n.replicaOf(g)
	if err == nil {
		n.judged = judged
		r.ForceGiveUp(fmt.Errorf("found by a test: %w", base.ErrCorrupt))
	}
	return err
}

// AppliedCommand is the newest command that this node's replica has applied.
func (n *Node) AppliedCommand(g base.GroupID) (uint64, error) {
	r, err := n.replicaOf(g)
	if err != nil {
		return 0, err
	}
	index, _ := r.Machine().Applied()
	return index, nil
}

// InstallOwnSnapshot installs the replica's newest snapshot as if its manifest
// said that it reaches further by so much.
func (n *Node) InstallOwnSnapshot(g base.GroupID, further uint64) error {
	r, err := n.replicaOf(g)
	if err != nil {
		return err
	}
	return r.ForceInstall(further)
}

// ChangelogAhead is how many segments of a shard's log this node has stored since the
// last checkpoint, and how many bytes are not stored yet; false if the node is not
// to store any.
func (n *Node) ChangelogAhead(g base.GroupID) (segments int, lag int64, ok bool) {
	n.mu.Lock()
	r := n.mu.replicas[g]
	n.mu.Unlock()
	v, err := n.metaView()
	if r == nil || err != nil {
		return 0, 0, false
	}
	l, ok := r.Backup().Changelog()
	if !ok || l.Attempt == 0 || v.LogAttempt(g, n.opts.NodeID) != l.Attempt {
		return 0, 0, false
	}
	return l.Ahead, l.LagBytes, true
}

// DroppedStates is how many states this node's replica of a shard has dropped.
func (n *Node) DroppedStates(g base.GroupID) int {
	n.mu.Lock()
	r := n.mu.replicas[g]
	n.mu.Unlock()
	if r == nil {
		return 0
	}
	return r.Machine().Header().Dropped
}

// ProposingRollback makes a replica believe that a rollback is being proposed, until
// it is released.
func (n *Node) ProposingRollback(g base.GroupID) (release func(), err error) {
	r, err := n.replicaOf(g)
	if err != nil {
		return nil, err
	}
	r.Backup().MembersLock().Lock()
	return r.Backup().MembersLock().Unlock, nil
}

// GrowLogTail has an isolated leader append entries that it cannot commit.
func (n *Node) GrowLogTail(id base.GroupID, entries uint64) error {
	g := n.groupForPoll(id)
	var last raft.Future
	for range entries {
		last = g.Raft.Barrier(time.Minute)
	}
	err := g.Await(last)
	if tail := g.Raft.LastIndex() - g.Raft.CommitIndex(); tail < entries {
		return errors.Join(fmt.Errorf("the tail has %d entries", tail), err)
	}
	return nil
}

// HoldOpenings keeps the node from starting replicas until release is called.
func (n *Node) HoldOpenings() (release func()) {
	for range cap(n.opening) {
		n.opening <- struct{}{}
	}
	return func() {
		for range cap(n.opening) {
			<-n.opening
		}
	}
}

// AgeSplit makes the split that created a shard an hour old.
func (n *Node) AgeSplit(child base.GroupID) {
	n.replicas.ForceSplitTime(child, time.Now().Add(-time.Hour))
}

// Demote begins to take a node's vote in a shard that this node leads.
func (n *Node) Demote(g base.GroupID, node base.NodeID) {
	if r, err := n.replicaOf(g); err == nil {
		r.Raft.DemoteVoter(raft.ServerID(base.MakeReplicaID(node, 1)), 0, time.Second)
	}
}

// MuteGroup stops the Raft traffic of the node's replica of a group.
func (n *Node) MuteGroup(g base.GroupID) {
	if group := n.groupForPoll(g); group != nil {
		group.Wire.Mute(true)
	}
}

// CalledByMember says that a member of a cluster has just connected to this empty node.
func (n *Node) CalledByMember() bool {
	_, called := n.caller.recent()
	return called
}

// InterceptProposals passes the encoded transactions that other nodes send to this system leader through f.
// The sender gets the error of f, or else the result of commit.
func (n *Node) InterceptProposals(f func(ctx context.Context, txn []byte, commit func() error) error) {
	n.transport.Handle(system.MethodPropose, func(ctx context.Context, _ base.NodeID, req []byte) ([]byte, error) {
		cmd, err := broadcast.DecodeCommand(bytes.Clone(req))
		if err != nil {
			return nil, err
		}
		var res broadcast.Result
		err = f(ctx, req, func() (err error) {
			res, err = n.system.Load().Propose(n.ctx, broadcast.Txn{Conditions: cmd.Conditions, Then: cmd.Then})
			return err
		})
		return jsonReply(res, err)
	})
}

// MuteUploadReports makes this node record the reports of other nodes' uploads and not answer them.
func (n *Node) MuteUploadReports() {
	n.InterceptProposals(func(ctx context.Context, txn []byte, commit func() error) error {
		err := commit()
		if err == nil && bytes.Contains(txn, []byte(`"`+meta.CheckpointShardUploaded+`"`)) {
			<-ctx.Done()
		}
		return err
	})
}

// HandOverSystem makes another node lead the system group.
func (n *Node) HandOverSystem(ctx context.Context) error { return n.system.Load().TransferAway(ctx) }

// HoldForRecovery does what the coordinator of a recovery asks of a survivor before its last survey.
func (n *Node) HoldForRecovery(incarnation base.Incarnation, muted ...base.GroupID) error {
	call, err := json.Marshal(map[string]any{"hold": map[string]any{"incarnation": incarnation, "muted": muted}})
	if err == nil {
		_, err = n.recovery.Serve(n.ctx, n.opts.NodeID, call)
	}
	return err
}

// DiskIsFull says whether the node has found its disk short of room.
func (n *Node) DiskIsFull() bool {
	_, full := n.disk.Room()
	return full
}

// AppendEntry has the leader of a shard log an entry that changes nothing.
func (n *Node) AppendEntry(ctx context.Context, g base.GroupID) error {
	r, err := n.replicaOf(g)
	if err == nil {
		_, err = r.Command(ctx, raftfsm.AppendTick(nil, 0))
	}
	return err
}
