package jobs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// Bounds of the labels. The alerts count all jobs.
const (
	maxNamedJobs = 256
	maxNameRunes = 64
)

func describe(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help+" Only the system group's leader reports it, for at most 256 jobs.",
		[]string{"keyspace", "state", "job_id", "job_name"}, nil)
}

func seconds(ms uint64) (float64, bool) { return float64(ms) / 1000, ms != 0 }

var (
	jobsDesc = prometheus.NewDesc("keelstate_jobs",
		"Jobs that run or have left state behind. Only the system group's leader reports it.", []string{"status"}, nil)
	alertsDesc = prometheus.NewDesc("keelstate_job_alerts",
		"Jobs that have an alert. Only the system group's leader reports it.", []string{"alert"}, nil)

	// A gauge's value is left out if it reports false.
	gauges = []struct {
		desc  *prometheus.Desc
		value func(*Job) (float64, bool)
	}{
		{describe("keelstate_job_running", "1 while a job runs."), func(j *Job) (float64, bool) {
			return map[bool]float64{true: 1}[j.Running], true
		}},
		{describe("keelstate_job_stored_bytes", "Estimate of a job's bytes in one replica."),
			func(j *Job) (float64, bool) { return float64(j.StoredBytes), true }},
		{describe("keelstate_job_rows_per_second", "Rows that a job has recently written."),
			func(j *Job) (float64, bool) { return *cmp.Or(j.RowsPerSecond, new(0.0)), j.RowsPerSecond != nil }},
		{describe("keelstate_job_throttled_writes", "Writes of a job's last minute that a rate has delayed."),
			func(j *Job) (float64, bool) { return float64(j.Throttled), true }},
		{describe("keelstate_job_refused_writes", "Writes of a job's last minute that met a cap or a full disk."),
			func(j *Job) (float64, bool) { return float64(j.Refused), true }},
		{describe("keelstate_job_progress_timestamp_seconds", "When a job last completed a checkpoint or a commit."),
			func(j *Job) (float64, bool) { return seconds(j.ProgressMs) }},
		{describe("keelstate_job_resume_point_timestamp_seconds", "When its newest whole resume point was stored."),
			func(j *Job) (float64, bool) { return seconds(j.PointMs) }},
		{describe("keelstate_job_backup_point_timestamp_seconds",
			"When the newest resume point in a cluster checkpoint was stored, at the earliest."),
			func(j *Job) (float64, bool) { return seconds(j.BackupPointMs) }},
		{describe("keelstate_job_unreferenced_marks", "Marks of a Flink job beyond the checkpoints that it retains."),
			func(j *Job) (float64, bool) { return float64(j.UnreferencedMarks), j.Flink() }},
		{describe("keelstate_job_timer_overdue_seconds", "How late the earliest timer of an owner's keyspace is."),
			func(j *Job) (float64, bool) { return float64(j.OverdueTimerMs) / 1000, !j.Flink() }},
	}
)

// Describe implements prometheus.Collector.
func (m *Manager) Describe(ch chan<- *prometheus.Desc) {
	ch <- jobsDesc
	ch <- alertsDesc
	for _, g := range gauges {
		ch <- g.desc
	}
}

// Collect implements prometheus.Collector.
func (m *Manager) Collect(ch chan<- prometheus.Metric) {
	l := m.recent.Load()
	if l == nil || l.Partial {
		return
	}
	running, alerts := 0, map[AlertKind]int{Stalled: 0, NoResumePoint: 0, MarksPileUp: 0}
	for _, j := range l.Jobs {
		if j.Running {
			running++
		}
		for _, a := range j.Alerts {
			alerts[a.Kind]++
		}
	}
	ch <- prometheus.MustNewConstMetric(jobsDesc, prometheus.GaugeValue, float64(running), "running")
	ch <- prometheus.MustNewConstMetric(jobsDesc, prometheus.GaugeValue, float64(len(l.Jobs)-running), "stopped")
	for kind, n := range alerts {
		ch <- prometheus.MustNewConstMetric(alertsDesc, prometheus.GaugeValue, float64(n), string(kind))
	}
	for _, j := range l.Foremost(maxNamedJobs) {
		name := strings.ToValidUTF8(fmt.Sprintf("%.*s", maxNameRunes, j.Name), "?")
		for _, g := range gauges {
			if value, has := g.value(j); has {
				ch <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, value, j.Keyspace, j.State, j.ID,
					name)
			}
		}
	}
}

// Foremost returns at most n jobs: first those with alerts, then those that run.
func (l *Listing) Foremost(n int) []*Job {
	rank := func(j *Job) int { return slices.Index([]bool{len(j.Alerts) > 0, j.Running, true}, true) }
	sorted := slices.SortedStableFunc(slices.Values(l.Jobs), func(a, b *Job) int { return rank(a) - rank(b) })
	return sorted[:min(n, len(sorted))]
}
