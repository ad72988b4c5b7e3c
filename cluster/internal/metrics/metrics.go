package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/console/activity"
)

// Node has the node's counters and histograms per group; the gauges of
// groups are collected on demand by a collector (in package cluster).
type Node struct {
	// requests per entry: low means that coalescing has nothing to do.
	entryRequests *prometheus.HistogramVec
	// bytes per entry.
	entryBytes *prometheus.HistogramVec
	// time from the proposal of an entry to its result on the leader.
	commitSeconds *prometheus.HistogramVec
	// writes answered with a result, content refusals included.
	writes *prometheus.CounterVec
	// requests refused before or after the log, by reason.
	refusals *prometheus.CounterVec
	// linearizable reads served.
	reads *prometheus.CounterVec
	// rounds of confirming office; reads per round shows the sharing.
	readRounds *prometheus.CounterVec
	// time that a read waited for its confirmation and apply.
	readSeconds *prometheus.HistogramVec
	// snapshots made and installed.
	snapshots *prometheus.CounterVec
	// replicas found damaged on this node since it started.
	Damaged *prometheus.CounterVec
	// replicas opened again, since their store had met a full disk.
	Reopened *prometheus.CounterVec
	// stores that were built again from the replica's own snapshot and log.
	Rebuilt *prometheus.CounterVec
	// FileLosses counts the times that deleted files were written again.
	FileLosses prometheus.Counter
	// pauses of the apply goroutine at barriers, on uploaders.
	barrierSeconds *prometheus.HistogramVec
	// uploads of shards for checkpoints, by how they ended.
	uploads *prometheus.CounterVec
	// what changelog checkpoints have stored.
	materialisations, changelogBytes, changelogSegments *prometheus.CounterVec
	// segments of the log that were to be stored between checkpoints, by how it ended.
	changelogAhead *prometheus.CounterVec
	// bytes brought here for snapshots, restores and rollbacks, by where from.
	fetched *prometheus.CounterVec
	// bytes read by scrubs, and parts of replicas that they found damaged.
	ScrubBytes, ScrubFindings *prometheus.CounterVec
	// the recent load of the shards, for the web console.
	Activity *activity.Recorder
}

func New(reg prometheus.Registerer) (*Node, error) {
	group := []string{"group"}
	m := &Node{
		Activity: activity.NewRecorder(),
		entryRequests: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "keelstate_entry_requests",
			Help: "Requests coalesced into one Raft entry.", Buckets: prometheus.ExponentialBuckets(1, 2, 11)}, group),
		entryBytes: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "keelstate_entry_bytes",
			Help: "Size of a Raft entry in bytes.", Buckets: prometheus.ExponentialBuckets(64, 4, 9)}, group),
		commitSeconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "keelstate_commit_seconds",
			Help: "Time from proposing an entry to its applied result on the leader.", Buckets: prometheus.ExponentialBuckets(0.0002, 2, 15)}, group),
		writes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_writes_total",
			Help: "Write requests answered by the state machine."}, group),
		refusals: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_refusals_total",
			Help: "Requests refused, by reason."}, []string{"group", "reason"}),
		reads: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_reads_total",
			Help: "Linearizable read requests served."}, group),
		readRounds: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_read_rounds_total",
			Help: "Rounds that confirmed leadership for reads."}, group),
		readSeconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "keelstate_read_wait_seconds",
			Help: "Time that a read waited to be confirmed and applied.", Buckets: prometheus.ExponentialBuckets(0.0001, 2, 15)}, group),
		snapshots: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_snapshots_total",
			Help: "Snapshots, by what was done: made, installed, failed."}, []string{"group", "what"}),
		barrierSeconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "keelstate_barrier_pause_seconds",
			Help: "Time for which the uploader paused its apply at the barrier of a checkpoint.", Buckets: prometheus.ExponentialBuckets(0.0005, 2, 14)}, group),
		uploads: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_checkpoint_uploads_total",
			Help: "Uploads of shards for checkpoints, by how they ended: done, failed, abandoned."}, []string{"group", "what"}),
		materialisations: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_checkpoint_materialisations_total",
			Help: "Uploads for checkpoints of mode changelog that stored files; the others stored the log."}, group),
		changelogBytes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_checkpoint_changelog_bytes_total",
			Help: "Bytes of the log that were stored for checkpoints of mode changelog."}, group),
		changelogSegments: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_checkpoint_changelog_segments_total",
			Help: "Segments of the log that were stored for checkpoints of mode changelog."}, group),
		changelogAhead: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_checkpoint_changelog_ahead_total",
			Help: "Segments of the log that were to be stored between two checkpoints of mode changelog, by how that ended: stored, failed."}, []string{"group", "what"}),
		fetched: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_fetched_bytes_total",
			Help: "Bytes fetched for snapshots, restores and rollbacks, by source: store, peer, or disk for local files that were verified."}, []string{"group", "source"}),
		Damaged: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_replicas_damaged_total",
			Help: "Replicas found damaged on this node."}, group),
		Reopened: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_replicas_reopened_total",
			Help: "Replicas that were reopened because their store ran out of disk space or lost files."}, group),
		Rebuilt: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_stores_rebuilt_total",
			Help: "Stores that could not be opened and were built again from the replica's own snapshot and log; any but after a power loss is a reason to look at the disk."}, group),
		FileLosses: prometheus.NewCounter(prometheus.CounterOpts{Name: "keelstate_file_losses_total",
			Help: "Times that files were deleted or replaced under the running node, and written again."}),
		ScrubBytes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_scrub_bytes_total",
			Help: "Bytes that scrubs have read; no growth for longer than the interval means that none runs."}, group),
		ScrubFindings: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "keelstate_scrub_findings_total",
			Help: "Parts of a replica (store, snapshot, Raft log) that a scrub found damaged; any is a reason to look at the disk."}, group),
	}
	if reg != nil {
		for _, c := range []prometheus.Collector{m.entryRequests, m.entryBytes, m.commitSeconds, m.writes, m.refusals,
			m.reads, m.readRounds, m.readSeconds, m.snapshots, m.barrierSeconds, m.uploads, m.materialisations, m.changelogBytes, m.changelogSegments, m.changelogAhead, m.fetched, m.Damaged, m.Reopened, m.Rebuilt, m.ScrubBytes, m.ScrubFindings,
			m.FileLosses} {
			if err := reg.Register(c); err != nil {
				return nil, err
			}
		}
	}
	return m, nil
}

// Group has the metrics of one group, resolved once: the hot path looks
// up no labels.
type Group struct {
	m             *Node
	label         string
	entryRequests prometheus.Observer
	entryBytes    prometheus.Observer
	commitSeconds prometheus.Observer
	readSeconds   prometheus.Observer
	writes        prometheus.Counter
	Reads         prometheus.Counter
	ReadRounds    prometheus.Counter

	barrierSeconds prometheus.Observer
}

func (m *Node) Group(id base.GroupID) *Group {
	l := id.String()
	// Alerts need these series before their first increase.
	m.Damaged.WithLabelValues(l)
	m.ScrubFindings.WithLabelValues(l)
	return &Group{m: m, label: l,
		entryRequests: m.entryRequests.WithLabelValues(l), entryBytes: m.entryBytes.WithLabelValues(l),
		commitSeconds: m.commitSeconds.WithLabelValues(l), readSeconds: m.readSeconds.WithLabelValues(l),
		writes: m.writes.WithLabelValues(l), Reads: m.reads.WithLabelValues(l), ReadRounds: m.readRounds.WithLabelValues(l),
		barrierSeconds: m.barrierSeconds.WithLabelValues(l)}
}

func (g *Group) Entry(requests, bytes int) {
	g.entryRequests.Observe(float64(requests))
	g.entryBytes.Observe(float64(bytes))
}

func (g *Group) Applied(requests int, d time.Duration) {
	g.writes.Add(float64(requests))
	g.commitSeconds.Observe(d.Seconds())
	g.m.Activity.Commit(requests, d)
}

func (g *Group) ReadWaited(d time.Duration) {
	g.readSeconds.Observe(d.Seconds())
	g.m.Activity.ReadWait(d)
}

// SystemCommit counts a transaction of the system group, which is an entry of its own.
func (g *Group) SystemCommit(bytes int, d time.Duration) {
	g.Entry(1, bytes)
	g.writes.Inc()
	g.commitSeconds.Observe(d.Seconds())
}

func (g *Group) SystemRead(d time.Duration) {
	g.Reads.Inc()
	g.readSeconds.Observe(d.Seconds())
}

func (g *Group) Refused(err error) {
	g.m.refusals.WithLabelValues(g.label, string(base.SentinelOf(err).Reason)).Inc()
}

func (g *Group) Upload(what string) { g.m.uploads.WithLabelValues(g.label, what).Inc() }

func (g *Group) Materialised() { g.m.materialisations.WithLabelValues(g.label).Inc() }

func (g *Group) Changelog(bytes int64, segments int) {
	g.m.changelogBytes.WithLabelValues(g.label).Add(float64(bytes))
	g.m.changelogSegments.WithLabelValues(g.label).Add(float64(segments))
}

func (g *Group) FetchedFrom(source string) prometheus.Counter {
	return g.m.fetched.WithLabelValues(g.label, source)
}

func (g *Group) Ahead(what string) {
	g.m.changelogAhead.WithLabelValues(g.label, what).Inc()
}

func (g *Group) Snapshot(what string) { g.m.snapshots.WithLabelValues(g.label, what).Inc() }

func (g *Group) Barrier(pause time.Duration) { g.barrierSeconds.Observe(pause.Seconds()) }

// ForgetGroup removes the series of a shard that has left the node.
func (m *Node) ForgetGroup(g base.GroupID) {
	for _, vec := range []interface{ DeletePartialMatch(prometheus.Labels) int }{
		m.entryRequests, m.entryBytes, m.commitSeconds, m.writes, m.refusals, m.reads, m.readRounds, m.readSeconds, m.snapshots,
		m.Damaged, m.Reopened, m.Rebuilt, m.barrierSeconds, m.uploads, m.materialisations, m.changelogBytes, m.changelogSegments,
		m.changelogAhead, m.fetched, m.ScrubBytes, m.ScrubFindings,
	} {
		vec.DeletePartialMatch(prometheus.Labels{"group": g.String()})
	}
}
