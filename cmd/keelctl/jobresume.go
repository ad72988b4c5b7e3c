package main

import (
	"slices"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

// kafkaForgetsAfter is the default of a broker's transactional.id.expiration.ms.
const kafkaForgetsAfter = 7 * 24 * time.Hour

// warnOfResuming says what to know before starting a job from one of its listed points.
func (a *app) warnOfResuming(jobs []*keelstatepb.JobInfo, now time.Time) {
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(j *keelstatepb.JobInfo) bool { return len(wholePoints(j)) == 0 })
	if len(jobs) > 0 {
		a.prose("note: cancel a job before you resume it. It repeats its output since the point, also through an " +
			"exactly-once sink. Keep a KafkaSink's transactional id prefix and parallelism (docs/resume-points.md).")
	}
	for _, j := range jobs {
		if slices.ContainsFunc(wholePoints(j), func(p *keelstatepb.ResumePoint) bool {
			return now.Sub(time.UnixMilli(int64(p.GetStoredMs()))) >= kafkaForgetsAfter
		}) {
			a.prose("warning: %s has a point that is over a week old, so Kafka may have forgotten its transactions; "+
				"a KafkaSink then restarts for ever unless you give it a new uid and use --allowNonRestoredState",
				jobName(j))
		}
	}
}
