package jobs

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/jobs/flinkfmt"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/raftfsm"
)

const (
	// Traffic is kept for a minute, in slots. A rate is that of the last rateSlots whole ones.
	slotMs    = 2000
	slots     = 30
	rateSlots = 3
	// restartGapMs ends a series of starts. Flink's longest default delay before a restart is a minute.
	restartGapMs = 5 * 60_000
	// maxSeries bounds what clients can make a node remember.
	maxSeries = 1 << 16
)

// traffic counts writes at a shard's leader.
type traffic struct {
	// Rows are those of jobs with ownership. A Flink job's branches count their own.
	Rows      uint64 `json:"rows,omitempty"`
	Throttled uint64 `json:"throttled,omitempty"`
	Refused   uint64 `json:"refused,omitempty"`
}

func (t traffic) plus(o traffic) traffic {
	return traffic{t.Rows + o.Rows, t.Throttled + o.Throttled, t.Refused + o.Refused}
}

// starts is a series of attempts of a Flink job's tasks to open their branches. Its times are the meter's own
// in a meter, and those of the wall clock in a census.
type starts struct {
	FirstMs uint64 `json:"firstMs"`
	LastMs  uint64 `json:"lastMs"`
}

func (s starts) plus(o starts) starts {
	return starts{earlier(s.FirstMs, o.FirstMs), max(s.LastMs, o.LastMs)}
}

// source is the state of a job with ownership, or one that Flink jobs write, in a shard.
type source struct {
	shard base.GroupID
	state engine.FamilyID
}

type starter struct {
	source
	id, name string
}

type slot struct {
	number uint64
	traffic
}

// meter remembers what jobs have recently sent to this node. A new leader starts from nothing.
type meter struct {
	began time.Time

	mu      sync.Mutex
	traffic map[source]*[slots]slot
	starts  map[starter]starts
}

// nowMs is the meter's own time, which is monotonic (JB5). It is never 0, which stands for no time.
func (m *meter) nowMs() uint64 { return 1 + uint64(time.Since(m.began).Milliseconds()) }

// Observe notes the write of a job. The caller submits it with the returned function in place of done.
// A nil Manager notes nothing.
func (m *Manager) Observe(shard base.GroupID, req *raftfsm.Request, done func(raftfsm.Result)) func(raftfsm.Result) {
	if m == nil || len(req.Mutations) == 0 {
		return done
	}
	first := &req.Mutations[0].Mutation
	from, rows := source{shard, engine.FamilyID(req.Ownership.Job)}, uint64(0)
	if first.Op == state.OpSpan {
		from.state = first.State
	}
	switch {
	case from.state != 0:
		for i := range req.Mutations {
			if mu := &req.Mutations[i].Mutation; mu.State != from.state {
				rows += uint64(max(1, len(mu.Elements)+len(mu.Entries)))
			}
		}
	case first.Op == state.OpBranch:
		if from.state = first.State; branch.ActionOf(first.Value) == branch.Open {
			m.meter.opened(from, first.Value, m.meter.nowMs())
		}
	default:
		return done
	}
	return func(r raftfsm.Result) {
		if t := trafficOf(&r, rows); t != (traffic{}) {
			m.meter.add(from, t, m.meter.nowMs())
		}
		done(r)
	}
}

func trafficOf(r *raftfsm.Result, rows uint64) traffic {
	switch {
	case r.Replayed:
	case r.Err == nil:
		return traffic{Rows: rows}
	case r.Err.Field == base.FieldQuota:
		return traffic{Throttled: 1}
	case errors.Is(r.Err, base.ErrQuota), errors.Is(r.Err, base.ErrDiskFull):
		return traffic{Refused: 1}
	}
	return traffic{}
}

func (m *meter) add(from source, t traffic, nowMs uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ring := m.traffic[from]
	if ring == nil {
		if len(m.traffic) >= maxSeries {
			return
		}
		ring = &[slots]slot{}
		m.traffic[from] = ring
	}
	number := nowMs / slotMs
	if s := &ring[number%slots]; s.number == number {
		s.traffic = s.plus(t)
	} else {
		*s = slot{number, t}
	}
}

func (m *meter) opened(from source, call []byte, nowMs uint64) {
	c, err := branch.ParseCall(call)
	label, ok := flinkfmt.ParseLabel(c.Label)
	if err != nil || !ok || label.Point {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	who := starter{from, label.JobID, label.JobName}
	if s, known := m.starts[who]; known && nowMs <= s.LastMs+restartGapMs {
		m.starts[who] = s.plus(starts{nowMs, nowMs})
	} else if known || len(m.starts) < maxSeries {
		m.starts[who] = starts{nowMs, nowMs}
	}
}

// recent has the refusals of the last minute, and the rows of rateSlots.
func (m *meter) recent(from source, nowMs uint64) (sum traffic) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if ring := m.traffic[from]; ring != nil {
		for _, s := range ring {
			ago := nowMs/slotMs - s.number
			if ago < 1 || ago > rateSlots {
				s.Rows = 0
			}
			if ago < slots {
				sum = sum.plus(s.traffic)
			}
		}
	}
	return sum
}

// restarts returns the series of a shard that have lasted too long for an ordinary start, and still go on.
func (m *meter) restarts(shard base.GroupID, nowMs uint64) map[starter]starts {
	m.mu.Lock()
	defer m.mu.Unlock()
	long := map[starter]starts{}
	for who, s := range m.starts {
		if who.shard == shard && age(s.FirstMs, s.LastMs) > patience && nowMs <= s.LastMs+restartGapMs {
			long[who] = s
		}
	}
	return long
}

// forget removes what recent and restarts no longer return.
func (m *meter) forget(nowMs uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.starts, func(_ starter, s starts) bool { return nowMs > s.LastMs+restartGapMs })
	maps.DeleteFunc(m.traffic, func(_ source, ring *[slots]slot) bool {
		return !slices.ContainsFunc(ring[:], func(s slot) bool { return nowMs/slotMs-s.number < slots })
	})
}

// forgetJob ends the series of a job that was dropped. Without its checkpoints, they would look like a loop.
func (m *meter) forgetJob(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.starts, func(who starter, _ starts) bool { return who.id == id })
}

// addTo completes the census of a shard.
func (m *meter) addTo(c *counter, shard base.GroupID, wallMs uint64) {
	nowMs := m.nowMs()
	onWall := func(ms uint64) uint64 { return wallMs - min(wallMs, nowMs-min(nowMs, ms)) }
	keys := map[engine.FamilyID]Key{}
	for _, d := range c.view.Declarations() {
		keys[d.ID] = Key{Keyspace: d.Keyspace, State: d.Name}
		if t := m.recent(source{shard, d.ID}, nowMs); t != (traffic{}) {
			c.out.Traffic = append(c.out.Traffic, trafficPart{keys[d.ID], t})
		}
	}
	for who, s := range m.restarts(shard, nowMs) {
		if key, declared := keys[who.state]; declared {
			application := strings.TrimSuffix(key.State, flinkfmt.NoticesSuffix)
			job := c.job(key.Keyspace, application, &flinkfmt.Label{JobID: who.id, JobName: who.name})
			job.Restarts = job.Restarts.plus(starts{onWall(s.FirstMs), onWall(s.LastMs)})
		}
	}
}
