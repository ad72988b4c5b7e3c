// Package mixed has the jobs that use Keelstate's features together, through the public Go client.
//
// The client repeats every call that a fault delays, and a job's calls and sessions outlast all faults. So only a
// rollback excuses an error or a difference, and the state must then be that of the savepoint.
package mixed

import "github.com/keelstate/keelstate/jepsen/internal/job"

// Jobs makes each job, by its name as a workload.
var Jobs = map[string]func() job.Job{
	"features":   func() job.Job { return &sequences{workers: 3, build: plainFeatures} },
	"quota":      func() job.Job { return &sequences{workers: 2, build: quotaFeatures} },
	"garbage":    func() job.Job { return &sequences{workers: 2, build: branchedFeatures} },
	"resident":   func() job.Job { return &sequences{workers: 1, build: residentFeatures} },
	"stream":     func() job.Job { return &stream{} },
	"partitions": func() job.Job { return &consumers{} },
}
