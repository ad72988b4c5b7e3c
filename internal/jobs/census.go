package jobs

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/jobs/flinkfmt"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

// census is what one shard holds of all jobs at one instant.
type census struct {
	extent
	Flink []*flinkPart `json:"flink,omitempty"`
	Owned []ownedPart  `json:"owned,omitempty"`
	// Keyspaces leaves out branched states.
	Keyspaces map[string]keyspacePart `json:"keyspaces,omitempty"`
	Traffic   []trafficPart           `json:"traffic,omitempty"`
}

// trafficPart is that of a state. Its key has no ID.
type trafficPart struct {
	Key
	traffic
}

// extent is the part of the cluster that an answer covers.
type extent struct {
	Lo          keygroup.Group   `json:"lo"`
	Hi          keygroup.Group   `json:"hi"`
	Incarnation base.Incarnation `json:"incarnation"`
}

func extentOf(v *raftfsm.ReadView) extent { return extent{v.Range.Lo, v.Range.Hi, v.Incarnation} }

// Key names a job. State is a Flink job's application, and ID its id. A job with ownership is a
// state of its own, and has no ID.
type Key struct {
	Keyspace string `json:"keyspace"`
	State    string `json:"state"`
	ID       string `json:"id,omitempty"`
}

// flinkPart is one Flink job in one shard, or in all.
type flinkPart struct {
	Key
	Name string `json:"name"`
	// Branches counts those of live sessions. StartedMs is when the oldest was opened.
	Branches  int    `json:"branches,omitempty"`
	StartedMs uint64 `json:"startedMs,omitempty"`
	// Writes counts the rows that they have written.
	Writes uint64 `json:"writes,omitempty"`
	Bytes  uint64 `json:"bytes,omitempty"`
	// Completed is the newest checkpoint that a task knows to be complete.
	Completed     uint64 `json:"completed,omitempty"`
	WithoutPoints bool   `json:"withoutPoints,omitempty"`
	// Marks, Pins and Records are indexed by the id of the mark.
	Marks   map[string]markPart `json:"marks,omitempty"`
	Pins    map[string]markPart `json:"pins,omitempty"`
	Records map[string][]byte   `json:"records,omitempty"`
	// Lineages are those of its partitions. Jobs that descend from each other share them.
	Lineages map[uint64]bool `json:"lineages,omitempty"`
	// Restarts is set while its tasks keep starting.
	Restarts starts `json:"restarts,omitzero"`
}

type markPart struct {
	Checkpoint uint64 `json:"checkpoint"`
	CreatedMs  uint64 `json:"createdMs"`
	Partitions int    `json:"partitions"`
}

func (m markPart) plus(o markPart) markPart {
	return markPart{max(m.Checkpoint, o.Checkpoint), max(m.CreatedMs, o.CreatedMs), m.Partitions + o.Partitions}
}

func newFlinkPart(key Key, name string) *flinkPart {
	return &flinkPart{Key: key, Name: name, Marks: map[string]markPart{}, Pins: map[string]markPart{},
		Records: map[string][]byte{}, Lineages: map[uint64]bool{}}
}

type ownedPart struct {
	Key
	// Workers says that some key group has an owner. ActiveMs is the latest commit or acquisition.
	Workers     bool   `json:"workers,omitempty"`
	CommittedMs uint64 `json:"committedMs,omitempty"`
	ActiveMs    uint64 `json:"activeMs,omitempty"`
}

type keyspacePart struct {
	Bytes uint64 `json:"bytes,omitempty"`
	// FirstTimerMs is the earliest processing-time timer, or 0.
	FirstTimerMs uint64 `json:"firstTimerMs,omitempty"`
}

func (k keyspacePart) plus(o keyspacePart) keyspacePart {
	return keyspacePart{k.Bytes + o.Bytes, earlier(k.FirstTimerMs, o.FirstTimerMs)}
}

// earlier takes 0 for no time.
func earlier(a, b uint64) uint64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// counter takes a census.
type counter struct {
	view  *raftfsm.ReadView
	sizes map[uint32]uint64
	alive func(base.SessionID) bool
	// labels has nil for a label that is not the Flink backend's.
	labels map[string]*flinkfmt.Label
	flink  map[Key]*flinkPart
	out    *census
}

func takeCensus(v *raftfsm.ReadView, sizes map[uint32]uint64, alive func(base.SessionID) bool) (*counter, error) {
	c := &counter{view: v, sizes: sizes, alive: alive, labels: map[string]*flinkfmt.Label{},
		flink: map[Key]*flinkPart{}, out: &census{extent: extentOf(v), Keyspaces: map[string]keyspacePart{}}}
	for _, d := range v.Declarations() {
		count := c.countPlain
		if d.Kind == state.KindBranched {
			count = c.countBranched
		}
		if err := count(d); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *counter) countPlain(d *state.Declaration) (err error) {
	part := keyspacePart{Bytes: c.sizes[uint32(d.ID)]}
	switch d.Kind {
	case state.KindProcessingTimers:
		part.FirstTimerMs, err = c.view.Layout().FirstTimerMs(c.view.Engine(), d, c.view.Range)
	case state.KindJob:
		err = c.countOwners(d)
	}
	c.out.Keyspaces[d.Keyspace] = c.out.Keyspaces[d.Keyspace].plus(part)
	return err
}

func (c *counter) countOwners(d *state.Declaration) error {
	part := ownedPart{Key: Key{Keyspace: d.Keyspace, State: d.Name}}
	for g := c.view.Range.Lo; g < c.view.Range.Hi; g++ {
		value, found, err := c.view.Engine().Get(d.ID, c.view.Layout().GroupKey(g))
		if err != nil {
			return err
		}
		if !found {
			continue
		}
		r, err := state.ParseOwner(value)
		if err != nil {
			return err
		}
		part.Workers = part.Workers || r.Worker != 0 && r.Incarnation == uint64(c.view.Incarnation)
		part.CommittedMs = max(part.CommittedMs, r.CommittedMs)
		part.ActiveMs = max(part.ActiveMs, r.CommittedMs, r.AcquiredMs)
	}
	err := c.view.Layout().EachSpan(c.view.Engine(), d, c.view.Range, func(s owner.Span) {
		part.Workers = part.Workers || s.Label != ""
		part.CommittedMs, part.ActiveMs = max(part.CommittedMs, s.CommittedMs), max(part.ActiveMs, s.CommittedMs)
	})
	c.out.Owned = append(c.out.Owned, part)
	return err
}

// share divides the bytes of a state among its jobs, by estimates of their partitions' sizes.
type share struct {
	partition      []byte
	swept, written uint64
	jobs           []*flinkPart

	total  uint64
	ofJobs map[*flinkPart]uint64
}

// enter ends the previous partition if p is another one.
func (s *share) enter(p branch.Partition) {
	if name := slices.Concat(p.Group, p.Name); !bytes.Equal(name, s.partition) {
		size := cmp.Or(s.swept, s.written)
		s.total += size
		for _, job := range s.jobs {
			s.ofJobs[job] += size
		}
		s.partition, s.swept, s.written, s.jobs = name, 0, 0, s.jobs[:0]
	}
}

func (c *counter) countBranched(d *state.Declaration) error {
	var failure error
	sizes := share{ofJobs: map[*flinkPart]uint64{}}
	err := c.view.Layout().WalkBranched(c.view.Engine(), d.ID, c.view.Range, func(r branch.Record) bool {
		sizes.enter(r.Partition)
		if r.Holder == nil {
			if r.Tree.KeptBytes > 0 {
				sizes.swept += r.Tree.KeptBytes + r.Tree.Garbage
			}
			return true
		}
		sizes.written = max(sizes.written, r.Holder.Changed())
		var job *flinkPart
		if job, failure = c.countHolder(d, r); job != nil && !slices.Contains(sizes.jobs, job) {
			sizes.jobs = append(sizes.jobs, job)
		}
		return failure == nil
	})
	sizes.enter(branch.Partition{})
	for job, size := range sizes.ofJobs {
		job.Bytes += uint64(float64(c.sizes[uint32(d.ID)]) * float64(size) / float64(max(sizes.total, 1)))
	}
	return cmp.Or(err, failure)
}

// countHolder returns the job of a branch or mark, or nil.
func (c *counter) countHolder(d *state.Declaration, r branch.Record) (*flinkPart, error) {
	h, label := r.Holder, c.label(r.Holder.Label)
	if label == nil || !h.IsMark &&
		(h.Incarnation != uint64(c.view.Incarnation) || !c.alive(base.SessionID(h.Session))) {
		return nil, nil
	}
	k, err := c.view.Layout().ParsePartition(r.Partition)
	if err != nil {
		return nil, err
	}
	// An application's own name may have one of the endings, so the namespace decides.
	application, isNotice := d.Name, false
	switch lineage := k.Namespace.Bytes; {
	case len(lineage) == lineageNamespaceBytes:
		job := c.job(d.Keyspace, application, label)
		job.Lineages[binary.BigEndian.Uint64(lineage)] = true
		job.add(h, label)
		return job, nil
	case label.Point && h.IsMark && strings.HasSuffix(d.Name, flinkfmt.PointsSuffix):
		job := c.job(d.Keyspace, strings.TrimSuffix(d.Name, flinkfmt.PointsSuffix), label)
		job.Records[h.ID], err = c.row(r, flinkfmt.RecordKey)
		return job, err
	default:
		if application, isNotice = strings.CutSuffix(d.Name, flinkfmt.NoticesSuffix); !isNotice || h.IsMark {
			return nil, nil
		}
	}
	job := c.job(d.Keyspace, application, label)
	job.Branches, job.StartedMs = job.Branches+1, earlier(job.StartedMs, h.CreatedMs)
	job.WithoutPoints = job.WithoutPoints || label.WithoutPoints
	completed, err := c.row(r, nil)
	if len(completed) == 8 {
		job.Completed = max(job.Completed, binary.BigEndian.Uint64(completed))
	}
	return job, err
}

// lineageNamespaceBytes is the length of the namespace of a partition with a job's keyed state.
const lineageNamespaceBytes = 10

func (p *flinkPart) add(h *branch.Holder, label *flinkfmt.Label) {
	one := markPart{label.Checkpoint, h.CreatedMs, 1}
	switch {
	case !h.IsMark:
		p.Branches, p.Writes, p.StartedMs = p.Branches+1, p.Writes+h.Writes, earlier(p.StartedMs, h.CreatedMs)
	case label.Point:
		p.Pins[h.ID] = p.Pins[h.ID].plus(one)
	default:
		p.Marks[h.ID] = p.Marks[h.ID].plus(one)
	}
}

func (c *counter) label(text string) *flinkfmt.Label {
	label, known := c.labels[text]
	if !known {
		if parsed, ok := flinkfmt.ParseLabel(text); ok {
			label = &parsed
		}
		c.labels[text] = label
	}
	return label
}

func (c *counter) job(keyspace, application string, label *flinkfmt.Label) *flinkPart {
	key := Key{keyspace, application, label.JobID}
	if c.flink[key] == nil {
		c.flink[key] = newFlinkPart(key, label.JobName)
		c.out.Flink = append(c.out.Flink, c.flink[key])
	}
	return c.flink[key]
}

func (c *counter) row(r branch.Record, key []byte) ([]byte, error) {
	row, err := r.Partition.ContentsOf(c.view.Engine(), r.Holder).Get(key)
	return row.Value, err
}
