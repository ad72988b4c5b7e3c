package jobs

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// Method is the number of the call between nodes that Serve answers.
const Method = uint8(34)

const (
	// surveyTimeout bounds the wait for a node that hangs.
	surveyTimeout = 20 * time.Second
	// staleTimeout bounds the wait for nodes that are lost.
	staleTimeout = 2 * time.Second
	// recentTimeout bounds the wait for a listing that is already made.
	recentTimeout = time.Second
	// restFactor keeps the surveys of very many marks to a small part of the time.
	restFactor = 20
)

// Host is what a Manager needs of its node.
type Host interface {
	// View is the node's newest copy of the metadata.
	View() (*meta.View, error)
	// System fails unless the cluster is initialized.
	System() (System, error)
	// LeaderHint is the node that is believed to lead a group, or "".
	LeaderHint(base.GroupID) base.NodeID
	// Shards are the replicas that run on this node.
	Shards() []Shard
	// Call has a node answer, which may be this one.
	Call(ctx context.Context, node base.NodeID, method uint8, request []byte) ([]byte, error)
	WallMs() uint64
}

// System is the node's replica of the system group.
type System interface {
	Sync(ctx context.Context) (*meta.View, error)
	Update(ctx context.Context, build func(*meta.View) (broadcast.Txn, error)) (base.Revision, error)
}

// Shard is a replica.
type Shard interface {
	// InOffice reports whether it leads.
	InOffice() bool
	// JobsView is linearizable unless it may be stale. The caller closes it.
	JobsView(ctx context.Context, stale bool) (*raftfsm.ReadView, error)
	// StateSizes returns the stored and buffered bytes of states, by their ids.
	StateSizes(states []*meta.Declaration) map[uint32]uint64
	// WriteOwn logs a request without a session and waits until it is applied.
	WriteOwn(*raftfsm.Request) error
	// Suspect has the replica scrubbed if an error points to damage, and returns the error.
	Suspect(error) error
}

// Options configure a Manager. All are required.
type Options struct {
	NodeID base.NodeID
	// Interval is the least time between two surveys of the system group's leader.
	Interval time.Duration
	Logger   *slog.Logger
}

// Manager is a node's part in listing jobs and cleaning up after them.
type Manager struct {
	host Host
	opts Options
	// recent is the last listing of Run. It is nil unless this node leads the system group.
	recent atomic.Pointer[Listing]
	large  largeAnswers
	meter  meter
}

// New returns a Manager. Resume points expire while Run runs.
func New(host Host, o Options) *Manager {
	return &Manager{host: host, opts: o,
		meter: meter{began: time.Now(), traffic: map[source]*[slots]slot{}, starts: map[starter]starts{}}}
}

func (m *Manager) sync(ctx context.Context) (*meta.View, error) {
	s, err := m.host.System()
	if err != nil {
		return nil, err
	}
	return s.Sync(ctx)
}

// List surveys the jobs now. Write rates of Flink jobs are those of the last regular survey.
func (m *Manager) List(ctx context.Context) (*Listing, error) {
	v, err := m.sync(ctx)
	if err != nil {
		return nil, err
	}
	if !hasJobs(v.States()) {
		return &Listing{}, nil
	}
	l, rates := m.surveyLeaders(ctx, v), map[Key]*float64{}
	for _, j := range m.Recent(ctx).Jobs {
		rates[j.Key] = j.RowsPerSecond
	}
	for _, j := range l.Jobs {
		if j.Flink() && j.Running {
			j.RowsPerSecond = rates[j.Key]
		}
	}
	return l, nil
}

// ListWithoutQuorum lists the jobs as any replicas that answer have them.
func (m *Manager) ListWithoutQuorum(ctx context.Context) (*Listing, error) {
	v, err := m.host.View()
	if err != nil || !hasJobs(v.States()) {
		return &Listing{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, staleTimeout)
	defer cancel()
	return m.survey(ctx, v, request{Census: true, Stale: true}), nil
}

// Recent returns the last regular survey, without resume points. It is empty and partial if the system
// group's leader has none or does not answer.
func (m *Manager) Recent(ctx context.Context) *Listing {
	if v, err := m.host.View(); err != nil || !hasJobs(v.States()) {
		return &Listing{}
	}
	if leader := m.host.LeaderHint(base.SystemGroup); leader != "" {
		ctx, cancel := context.WithTimeout(ctx, recentTimeout)
		defer cancel()
		if a, err := m.ask(ctx, leader, request{Recent: true}); err == nil && a.Recent != nil {
			return a.Recent
		}
	}
	return &Listing{Partial: true}
}

func hasJobs(states []*meta.Declaration) bool {
	return slices.ContainsFunc(states, func(d *meta.Declaration) bool {
		return d.Kind == state.KindBranched.String() || d.Kind == state.KindJob.String()
	})
}

// Run surveys the jobs and removes resume points while this node leads the system group. It returns
// when the context ends.
func (m *Manager) Run(ctx context.Context) {
	w := &watch{Manager: m}
	for pause := m.opts.Interval; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		m.meter.forget(m.meter.nowMs())
		v, err := m.host.View()
		if err != nil || m.host.LeaderHint(base.SystemGroup) != m.opts.NodeID ||
			!hasJobs(v.States()) && len(v.IdlePoints()) == 0 {
			w, pause = &watch{Manager: m}, m.opts.Interval
			m.recent.Store(nil)
			continue
		}
		took, err := w.round(ctx)
		if err != nil && ctx.Err() == nil {
			m.opts.Logger.Debug("looking after jobs", "error", err)
		}
		pause = max(m.opts.Interval, restFactor*took)
	}
}

// watch is what a leader remembers between its surveys.
type watch struct {
	*Manager
	reaper  reaper
	writes  map[Key]uint64
	sampled time.Time
}

// round returns how long a whole survey took.
func (w *watch) round(ctx context.Context) (took time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*surveyTimeout)
	defer cancel()
	v, err := w.sync(ctx)
	if err != nil {
		return 0, err
	}
	begun := time.Now()
	l := w.survey(ctx, v, request{Census: true})
	now := time.Now()
	w.publish(l, now)
	if l.Partial {
		return 0, nil
	}
	if v.Version() < meta.Version5 {
		return now.Sub(begun), nil
	}
	decided := w.reaper.round(v, l.Jobs, now)
	for _, why := range decided.why {
		w.opts.Logger.Info("releasing a resume point", "reason", why)
	}
	return now.Sub(begun), errors.Join(w.remove(ctx, decided.removal), w.note(ctx, v, decided.noted))
}

// publish measures the write rates, and keeps the listing for Recent.
func (w *watch) publish(l *Listing, now time.Time) {
	recent, writes := &Listing{Partial: l.Partial}, map[Key]uint64{}
	for _, j := range l.Jobs {
		shown := *j
		shown.Points, shown.part = nil, nil
		if j.Flink() && j.Running && !l.Partial {
			writes[j.Key] = j.part.Writes
			if before, known := w.writes[j.Key]; known && before <= j.part.Writes { // a restart counts anew
				shown.RowsPerSecond = new(float64(j.part.Writes-before) / now.Sub(w.sampled).Seconds())
			}
		}
		recent.Jobs = append(recent.Jobs, &shown)
	}
	w.writes, w.sampled = writes, now
	w.recent.Store(recent)
}

func (w *watch) note(ctx context.Context, seen *meta.View, idle []meta.IdlePoint) error {
	if txn, err := meta.SetIdlePointsTxn(seen, idle); err != nil || meta.Empty(txn) {
		return err
	}
	s, err := w.host.System()
	if err == nil {
		_, err = s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) { return meta.SetIdlePointsTxn(v, idle) })
	}
	return err
}
