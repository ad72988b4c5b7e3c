package jobs

import (
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/jobs/flinkfmt"
)

const (
	// defaultExpiry is that of a point whose record cannot be read.
	defaultExpiry = 7 * 24 * time.Hour
	// orphanGrace is how long pins may lack their record. A JobManager gives a point up after half of it.
	orphanGrace = 20 * time.Minute
	// noteEvery bounds the idle time that a change of the leader forgets.
	noteEvery = time.Hour
	// ownPoints is how many a successor needs before those of its predecessor go.
	ownPoints = 2
)

// reaper decides which resume points go. It belongs to one term of the system group's leader.
type reaper struct {
	// idle has the points that no running job continues.
	idle map[pointKey]time.Time
}

// pointKey also names the pins of a point that has no record.
type pointKey struct {
	job         Key
	id          string
	incarnation uint64
	orphan      bool
}

// verdict is what one round has decided.
type verdict struct {
	*removal
	// why has a line for the log for each point that goes.
	why []string
	// noted is the idle time of each point that stays, as far as the metadata is to have it.
	noted []meta.IdlePoint
}

// round needs a survey that is not partial.
func (r *reaper) round(v *meta.View, all []*Job, now time.Time) verdict {
	out := verdict{removal: newRemoval(v)}
	before, incarnation := r.idle, v.Cluster().Incarnation
	r.idle = map[pointKey]time.Time{}
	// idleFor continues the count of a point, which begins at what the metadata has (JB4).
	idleFor := func(key pointKey, noted time.Duration) time.Duration {
		since, known := before[key]
		if !known {
			since = now.Add(-noted)
		}
		r.idle[key] = since
		return now.Sub(since)
	}
	retired := retiredPoints(v, all)
	for _, j := range all {
		if !j.Flink() {
			continue
		}
		for _, id := range j.orphans() {
			if idleFor(pointKey{j.Key, id, uint64(incarnation), true}, 0) >= orphanGrace {
				out.release(j, id, "it was never finished")
			}
		}
		for _, p := range j.Points {
			if successor := retired[p]; successor != nil {
				out.release(j, p.ID, successor.String()+" has continued from it")
				continue
			}
			if j.continues(p) {
				continue
			}
			note := meta.IdlePoint{Point: p.ID, Incarnation: incarnation}
			if have := v.IdlePoint(p.ID); have != nil && have.Incarnation == incarnation {
				note = *have
			}
			idle := idleFor(pointKey{j.Key, p.ID, uint64(incarnation), false}, duration(note.IdleMs))
			if idle >= p.expiry() {
				out.release(j, p.ID, "it has expired")
				continue
			}
			if idle-duration(note.IdleMs) >= min(noteEvery, p.expiry()/8) {
				note.IdleMs = uint64(idle.Milliseconds())
			}
			if note.IdleMs > 0 {
				out.noted = append(out.noted, note)
			}
		}
	}
	return out
}

func (v *verdict) release(j *Job, point, why string) {
	v.addPoint(j, point)
	v.why = append(v.why, "resume point "+point+" of "+j.String()+": "+why)
}

func (p *Point) expiry() time.Duration {
	if p.record == nil {
		return defaultExpiry
	}
	return duration(p.record.ExpiryMs)
}

// continues reports whether the job runs, and the point is of the same line as its newest.
func (j *Job) continues(p *Point) bool {
	return j.Running && p.record != nil && p.record.SameLine(j.newestRecord())
}

// retiredPoints returns the points that a successor has replaced, each with that job.
func retiredPoints(v *meta.View, all []*Job) map[*Point]*Job {
	type tagged struct {
		keyspace, state string
		tag             uint64
	}
	stopped := map[tagged][]*Job{}
	for _, j := range all {
		if j.Flink() && !j.Running {
			key := tagged{j.Keyspace, j.State, flinkfmt.Tag(j.ID)}
			stopped[key] = append(stopped[key], j)
		}
	}
	retired := map[*Point]*Job{}
	for _, j := range all {
		own := j.establishedBy(v)
		if own == nil {
			continue
		}
		// Under its own id, a job may have points from before a restore or rollback.
		candidates := slices.DeleteFunc(slices.Clone(j.Points), j.continues)
		if tag := own.record.Predecessor; tag != nil {
			for _, predecessor := range stopped[tagged{j.Keyspace, j.State, *tag}] {
				candidates = append(candidates, predecessor.Points...)
			}
		}
		for _, p := range candidates {
			if p.record != nil && p.record.Related(own.record) && p.StoredMs < own.StoredMs {
				retired[p] = j
			}
		}
	}
	return retired
}

// establishedBy returns the older of the two newest whole points that a running job has taken by itself
// in this incarnation, or nil. One is enough if it keeps no more.
func (j *Job) establishedBy(v *meta.View) *Point {
	taken := uint32(0)
	for _, p := range j.Points {
		if r := p.record; j.continues(p) && p.Problem == "" && !r.Start &&
			r.Cluster == string(v.Cluster().ID) && r.Incarnation == uint64(v.Cluster().Incarnation) {
			if taken++; taken >= min(ownPoints, r.Keep) {
				return p
			}
		}
	}
	return nil
}
