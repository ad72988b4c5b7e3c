package jobs

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/jobs/flinkfmt"
)

// activeWithin is how recent the last commit of a job with ownership is while it counts as running.
// Owners have no lease that would tell.
const activeWithin = time.Minute

// clockTolerance is how far the clocks of nodes may differ without a warning in the status.
const clockTolerance = 10 * time.Second

// Listing is all jobs, in the order of their keyspaces and names.
type Listing struct {
	Jobs []*Job `json:"jobs,omitempty"`
	// Partial says that some shard did not answer. Numbers are then too low, and points not whole.
	Partial bool `json:"partial,omitempty"`
}

// Job is what an operator sees of a job. Times are milliseconds since 1970, or 0 if there is none.
type Job struct {
	Key
	Name    string `json:"name"`
	Running bool   `json:"running,omitempty"`
	// StoredBytes is an estimate for one replica. A job with ownership has those of its keyspace.
	StoredBytes uint64 `json:"storedBytes,omitempty"`
	// RowsPerSecond is the recent write rate of a running job, or nil before it was measured.
	RowsPerSecond *float64 `json:"rowsPerSecond,omitempty"`
	// Throttled counts the writes of the last minute that a rate has delayed, and Refused those that met a cap
	// or a full disk. Flink jobs that share a state share them.
	Throttled uint64 `json:"throttled,omitempty"`
	Refused   uint64 `json:"refused,omitempty"`
	// ProgressMs is the last completed checkpoint, or the last commit of a position.
	ProgressMs uint64 `json:"progressMs,omitempty"`
	// PointMs is the newest whole resume point.
	PointMs uint64 `json:"pointMs,omitempty"`
	// Backup is the newest cluster checkpoint that has a point, which is from BackupPointMs or later.
	Backup        uint64 `json:"backup,omitempty"`
	BackupPointMs uint64 `json:"backupPointMs,omitempty"`
	// Marks counts those of Flink's checkpoints, one per subtask. UnreferencedMarks are of more
	// checkpoints than Flink retains, or are pins without a record.
	Marks             int `json:"marks,omitempty"`
	UnreferencedMarks int `json:"unreferencedMarks,omitempty"`
	// OverdueTimerMs is how late the earliest processing-time timer of an owner's keyspace is.
	OverdueTimerMs uint64 `json:"overdueTimerMs,omitempty"`
	// Points are newest first.
	Points []*Point `json:"points,omitempty"`
	Alerts []Alert  `json:"alerts,omitempty"`

	// part is nil for a job with ownership, and in a listing from another node.
	part *flinkPart
}

// Flink reports whether it is a Flink job.
func (j *Job) Flink() bool { return j.ID != "" }

// String names the job in a sentence.
func (j *Job) String() string {
	if j.Flink() {
		return fmt.Sprintf("Flink job %.80q (%s)", j.Name, j.ID)
	}
	return fmt.Sprintf("job %s/%s", j.Keyspace, j.State)
}

// Point is a resume point.
type Point struct {
	ID         string `json:"id"`
	Path       string `json:"path"`
	Checkpoint uint64 `json:"checkpoint"`
	StoredMs   uint64 `json:"storedMs"`
	// Problem says why it is not whole; it is empty if it is.
	Problem       string `json:"problem,omitempty"`
	MetadataBytes uint32 `json:"metadataBytes,omitempty"`

	// record is nil if it cannot be read.
	record *flinkfmt.Record
}

// assemble adds up the shards' censuses.
func assemble(v *meta.View, shards []*census, nowMs uint64) (all []*Job) {
	flink, owned, keyspaces := map[Key]*flinkPart{}, map[Key]ownedPart{}, map[string]keyspacePart{}
	sent := map[Key]traffic{}
	for _, shard := range shards {
		for _, p := range shard.Traffic {
			sent[p.Key] = sent[p.Key].plus(p.traffic)
		}
		for _, p := range shard.Flink {
			if flink[p.Key] == nil {
				flink[p.Key] = newFlinkPart(p.Key, p.Name)
			}
			flink[p.Key].merge(p)
		}
		for _, p := range shard.Owned {
			sum := owned[p.Key]
			owned[p.Key] = ownedPart{p.Key, sum.Workers || p.Workers, max(sum.CommittedMs, p.CommittedMs),
				max(sum.ActiveMs, p.ActiveMs)}
		}
		for name, p := range shard.Keyspaces {
			keyspaces[name] = keyspaces[name].plus(p)
		}
	}
	backups := slices.DeleteFunc(v.Checkpoints(), func(c *meta.Checkpoint) bool {
		return c.Phase != meta.CheckpointCompleted || misdated(c, nowMs)
	})
	for _, p := range flink {
		if v.State(p.Keyspace, p.State) != nil || len(p.Records) > 0 {
			all = append(all, flinkJob(p, backups))
		}
	}
	for _, d := range v.States() {
		if key := (Key{Keyspace: d.Keyspace, State: d.Name}); d.Kind == state.KindJob.String() {
			all = append(all, ownedJob(key, owned[key], keyspaces[d.Keyspace], nowMs))
		}
	}
	for _, j := range all {
		j.addTraffic(sent[Key{Keyspace: j.Keyspace, State: j.State}])
	}
	slices.SortFunc(all, func(a, b *Job) int {
		return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Name, b.Name),
			cmp.Compare(b.ProgressMs, a.ProgressMs), cmp.Compare(a.ID, b.ID), cmp.Compare(a.State, b.State))
	})
	return all
}

// misdated reports that a checkpoint is dated in the future. A clock is or was wrong, so its age is unknown.
func misdated(c *meta.Checkpoint, nowMs uint64) bool { return age(nowMs, c.CreatedMs) > clockTolerance }

func (j *Job) addTraffic(t traffic) {
	if !j.Flink() || j.Running || j.part.Restarts.LastMs != 0 {
		j.Throttled, j.Refused = t.Throttled, t.Refused
	}
	if !j.Flink() && j.Running {
		j.RowsPerSecond = new(float64(t.Rows) * 1000 / (rateSlots * slotMs))
	}
}

func (p *flinkPart) merge(o *flinkPart) {
	p.Restarts = p.Restarts.plus(o.Restarts)
	p.Branches, p.Writes, p.Bytes = p.Branches+o.Branches, p.Writes+o.Writes, p.Bytes+o.Bytes
	p.StartedMs, p.Completed = earlier(p.StartedMs, o.StartedMs), max(p.Completed, o.Completed)
	p.WithoutPoints = p.WithoutPoints || o.WithoutPoints
	for id, m := range o.Marks {
		p.Marks[id] = p.Marks[id].plus(m)
	}
	for id, m := range o.Pins {
		p.Pins[id] = p.Pins[id].plus(m)
	}
	maps.Copy(p.Records, o.Records)
	maps.Copy(p.Lineages, o.Lineages)
}

func ownedJob(key Key, p ownedPart, keyspace keyspacePart, nowMs uint64) *Job {
	j := &Job{Key: key, Name: key.State, StoredBytes: keyspace.Bytes, ProgressMs: p.CommittedMs,
		Running: p.Workers && age(p.ActiveMs, nowMs) < activeWithin}
	if keyspace.FirstTimerMs != 0 {
		j.OverdueTimerMs = uint64(age(keyspace.FirstTimerMs, nowMs).Milliseconds())
	}
	return j
}

// age is 0 for a time in the future.
func age(thenMs, nowMs uint64) time.Duration { return duration(nowMs - min(thenMs, nowMs)) }

// duration bounds what a job has configured to about 30 years, so that small multiples fit too.
func duration(ms uint64) time.Duration { return time.Duration(min(ms, 1<<40)) * time.Millisecond }

func flinkJob(p *flinkPart, backups []*meta.Checkpoint) *Job {
	j := &Job{Key: p.Key, Name: p.Name, Running: p.Branches > 0, StoredBytes: p.Bytes, Marks: len(p.Marks), part: p}
	for id, raw := range p.Records {
		j.Points = append(j.Points, pointOf(p, id, raw))
	}
	slices.SortFunc(j.Points, func(a, b *Point) int {
		return cmp.Or(cmp.Compare(b.StoredMs, a.StoredMs), cmp.Compare(a.ID, b.ID))
	})
	var times []uint64
	for _, point := range j.Points {
		if point.Problem == "" {
			j.PointMs = max(j.PointMs, point.StoredMs)
		}
		if point.record != nil {
			times = append(times, point.record.TimesMs...)
		}
	}
	if len(times) == 0 { // a recovery has lost the records, or the first point is being taken
		for _, pin := range p.Pins {
			times = append(times, pin.CreatedMs)
		}
	}
	j.findBackup(backups, times)
	if r := j.newestRecord(); r != nil {
		j.Name = r.JobName // a label has only its beginning
	}
	j.countMarks()
	return j
}

func pointOf(p *flinkPart, id string, raw []byte) *Point {
	pin := p.Pins[id]
	point := &Point{ID: id, Path: flinkfmt.Path(p.Keyspace, p.State, p.ID, id), Checkpoint: pin.Checkpoint,
		StoredMs: pin.CreatedMs}
	r, err := flinkfmt.ParseRecord(raw)
	if err != nil {
		point.Problem = err.Error()
		return point
	}
	point.record, point.Checkpoint, point.StoredMs, point.MetadataBytes = r, r.Checkpoint, r.TimesMs[0], r.MetadataBytes
	if pin.Partitions != int(r.Partitions) {
		point.Problem = fmt.Sprintf("%d of its %d partitions have their pin", pin.Partitions, r.Partitions)
	}
	return point
}

func (j *Job) newestRecord() *flinkfmt.Record {
	for _, p := range j.Points {
		if p.record != nil {
			return p.record
		}
	}
	return nil
}

// findBackup takes the newest cluster checkpoint that began after one of the times.
func (j *Job) findBackup(backups []*meta.Checkpoint, timesMs []uint64) {
	for _, c := range slices.Backward(backups) {
		for _, ms := range timesMs {
			if ms <= c.CreatedMs && ms > j.BackupPointMs {
				j.Backup, j.BackupPointMs = c.Number, ms
			}
		}
		if j.Backup != 0 {
			return
		}
	}
}

// countMarks finds the last progress and the unreferenced marks. Only Flink knows which checkpoints
// it keeps, so this assumes the newest ones.
func (j *Job) countMarks() {
	p, retained := j.part, 1
	if r := j.newestRecord(); r != nil {
		retained = max(int(r.RetainedCheckpoints), 1)
		if !r.Start {
			j.ProgressMs = r.TimesMs[0]
		}
	}
	createdMs, marks := map[uint64]uint64{}, map[uint64]int{}
	for _, m := range p.Marks {
		if !j.Running || m.Checkpoint <= p.Completed || m.CreatedMs < p.StartedMs { // the others are pending
			createdMs[m.Checkpoint] = max(createdMs[m.Checkpoint], m.CreatedMs)
			marks[m.Checkpoint]++
		}
	}
	newestFirst := slices.SortedFunc(maps.Keys(marks), func(a, b uint64) int {
		return cmp.Or(cmp.Compare(createdMs[b], createdMs[a]), cmp.Compare(b, a))
	})
	for i, checkpoint := range newestFirst {
		if i >= retained {
			j.UnreferencedMarks += marks[checkpoint]
		}
		if !j.Running || checkpoint == p.Completed {
			j.ProgressMs = max(j.ProgressMs, createdMs[checkpoint])
		}
	}
	if !j.Running {
		j.UnreferencedMarks += len(j.orphans())
	}
}

// orphans are the points that have pins and no record.
func (j *Job) orphans() (ids []string) {
	for id := range j.part.Pins {
		if _, recorded := j.part.Records[id]; !recorded {
			ids = append(ids, id)
		}
	}
	return ids
}
