package recovery

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/objectstore"
)

// Node is what a Manager needs of its node.
type Node interface {
	// System fails until the node belongs to a cluster, and after it was removed.
	System() (*system.System, error)
	// Call sends a message to the Serve of a node, which may be this one.
	Call(ctx context.Context, node base.NodeID, msg []byte) ([]byte, error)
	// Reaches reports whether a member answers on its own data directory.
	Reaches(ctx context.Context, node base.NodeID) bool
	// Members describes the running replicas. Copies describes all data, running or not, and
	// says what cannot be used.
	Members() []Member
	Copies(ctx context.Context) (copies []Copy, problems []string, err error)
	// Mute stops or resumes the Raft traffic of a replica, if there is one.
	Mute(shard base.GroupID, on bool)
	// LockVersion keeps builds that lack a cluster version out of the data directory.
	LockVersion(version int) error
	WallMs() uint64
	NewBirth() base.Birth
}

// Options are described in cluster.Options.
type Options struct {
	NodeID            base.NodeID
	DataDir           string
	MaxClusterVersion int
	Objects           objectstore.Store
	CheckInterval     time.Duration
	Logger            *slog.Logger
}

// Manager is one node's part of recoveries: as a survivor, as the coordinator of a request,
// and as the leader of the system group.
type Manager struct {
	host Node
	opts Options
	// coordinating holds one token.
	coordinating chan struct{}
	// holding orders the changes of the hold and its file.
	holding sync.Mutex

	mu struct {
		sync.Mutex
		hold hold
		// failures says, by new shard, why this node could not build it.
		failures map[base.GroupID]failure
	}
}

type failure struct {
	at  time.Time
	err error
}

const (
	// reachTimeout is how long a node that is named as lost has to answer.
	reachTimeout = 2 * time.Second
	// buildPause lies between two attempts to build a shard.
	buildPause = 3 * time.Second
)

// New returns a Manager. The caller calls LoadHold, runs Run, and passes other nodes' calls to Serve.
func New(host Node, o Options) *Manager {
	m := &Manager{host: host, opts: o, coordinating: make(chan struct{}, 1)}
	m.mu.failures = map[base.GroupID]failure{}
	return m
}

// message is a call between nodes; one field is set (docs/formats/recovery.md).
type message struct {
	Survey  *surveyRequest `json:"survey,omitempty"`
	Hold    *hold          `json:"hold,omitempty"`
	Recover *Request       `json:"recover,omitempty"`
}

type surveyRequest struct {
	// Lost are the nodes to try.
	Lost   []base.NodeID `json:"lost,omitempty"`
	Copies bool          `json:"copies,omitempty"`
}

// Serve answers a call of another node.
func (m *Manager) Serve(ctx context.Context, _ base.NodeID, raw []byte) ([]byte, error) {
	var msg message
	if err := json.Unmarshal(raw, &msg); err != nil {
		return nil, base.Invalid("request", err.Error())
	}
	var answer any
	var err error
	switch {
	case msg.Survey != nil:
		answer, err = m.survey(ctx, msg.Survey)
	case msg.Hold != nil:
		err = m.setHold(*msg.Hold)
	case msg.Recover != nil:
		answer, err = m.recover(ctx, *msg.Recover, true)
	default:
		err = fmt.Errorf("this recovery request: %w", base.ErrUnsupported)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(answer)
}

func (m *Manager) call(ctx context.Context, node base.NodeID, msg message, answer any) error {
	raw, err := json.Marshal(msg)
	if err == nil {
		raw, err = m.host.Call(ctx, node, raw)
	}
	if err != nil || answer == nil {
		return err
	}
	return json.Unmarshal(raw, answer)
}

func (m *Manager) survey(ctx context.Context, q *surveyRequest) (s *Survey, err error) {
	if _, err := m.host.System(); err != nil {
		return nil, err
	}
	s = &Survey{Node: m.opts.NodeID, MaxVersion: m.opts.MaxClusterVersion}
	brief, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	for i, reached := range each(q.Lost, func(node base.NodeID) bool { return m.host.Reaches(brief, node) }) {
		if reached {
			s.Reaches = append(s.Reaches, q.Lost[i])
		}
	}
	if q.Copies {
		s.Copies, s.Problems, err = m.host.Copies(ctx)
	}
	s.Members, s.Problems = m.host.Members(), append(s.Problems, m.buildProblems()...)
	return s, err
}

// each calls f for all nodes at once.
func each[T any](nodes []base.NodeID, f func(base.NodeID) T) []T {
	out := make([]T, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() { out[i] = f(node) })
	}
	wg.Wait()
	return out
}

// MayNeedFiles reports whether a recovery may build from a replica that has left the node
// (RC5). Only the current metadata can rule that out: a node that has restarted
// may learn of an old move or merge before it learns of the recovery.
func (m *Manager) MayNeedFiles(ctx context.Context) bool {
	s, err := m.host.System()
	if err != nil || s.LeaderNode() == "" {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	v, err := s.Sync(ctx)
	return err != nil || v.RunningRecovery() != nil || m.held().covers(v)
}

// Build runs one attempt to build a new shard, unless another has just failed. The error is
// only text, because a bad source is no damage of the new replica.
func (m *Manager) Build(shard base.GroupID, attempt func() error) error {
	m.mu.Lock()
	last := m.mu.failures[shard]
	m.mu.Unlock()
	if time.Since(last.at) < buildPause {
		return last.err
	}
	err := attempt()
	m.mu.Lock()
	defer m.mu.Unlock()
	if delete(m.mu.failures, shard); err != nil {
		err = fmt.Errorf("node %s cannot build shard %s: %s", m.opts.NodeID, shard, err.Error())
		m.mu.failures[shard] = failure{time.Now(), err}
	}
	return err
}

func (m *Manager) buildProblems() (problems []string) {
	s, err := m.host.System()
	if err != nil {
		return nil
	}
	v, err := s.View()
	if err != nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, rec := range v.Shards() {
		if f, failed := m.mu.failures[rec.ID]; failed {
			problems = append(problems, f.err.Error())
		}
	}
	return problems
}
