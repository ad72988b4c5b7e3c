package cluster

import (
	"github.com/keelstate/keelstate/internal/jobs"
)

// checksPerSurvey spaces out the regular surveys of jobs, which read every mark.
const checksPerSurvey = 5

// Jobs lists the cluster's jobs and cleans up after them.
func (n *Node) Jobs() *jobs.Manager { return n.jobs }

func (n *Node) newJobs() *jobs.Manager {
	return jobs.New(jobsHost{replicaHost{backupHost{n}}},
		jobs.Options{NodeID: n.opts.NodeID, Interval: checksPerSurvey * n.opts.CheckInterval, Logger: n.logger})
}

// jobsHost implements jobs.Host.
type jobsHost struct{ replicaHost }

func (h jobsHost) System() (jobs.System, error) { return h.n.serving() }

func (h jobsHost) Shards() (shards []jobs.Shard) {
	for _, r := range h.n.runningReplicas() {
		shards = append(shards, r)
	}
	return shards
}
