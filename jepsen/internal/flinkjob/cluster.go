package flinkjob

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

const pinLabel = ", resume point of checkpoint "

// keelctl is job.Env.Ctl.
type keelctl func(ctx context.Context, args ...string) ([]byte, error)

// point is a whole resume point.
type point struct {
	Path       string
	Checkpoint int64
}

// holder is a mark or a branch.
type holder struct{ ID, Type, Label string }

func list[T any](ctx context.Context, ctl keelctl, args ...string) ([]T, error) {
	var answer struct{ Items []T }
	out, err := ctl(ctx, append(args, "-o", "json")...)
	if err == nil {
		err = json.Unmarshal(out, &answer)
	}
	return answer.Items, err
}

func (ctl keelctl) points(ctx context.Context) ([]point, error) {
	return list[point](ctx, ctl, "job", "resume-points", "--keyspace", keyspace)
}

func (ctl keelctl) holders(ctx context.Context) ([]holder, error) {
	return list[holder](ctx, ctl, "mark", "list", keyspace, "--branches")
}

// newest is zero if there is no point. A job continues the checkpoint numbers of the one that it starts from.
func newest(points []point) (last point) {
	for _, p := range points {
		if p.Checkpoint > last.Checkpoint {
			last = p
		}
	}
	return last
}

// dropOthers drops all jobs of the keyspace but one.
func (ctl keelctl) dropOthers(ctx context.Context, keep string) error {
	jobs, err := list[struct{ ID string }](ctx, ctl, "job", "list", "--keyspace", keyspace)
	for _, j := range jobs {
		if err == nil && j.ID != keep {
			_, err = ctl(ctx, "job", "drop", j.ID, "--keyspace", keyspace, "--yes")
		}
	}
	return err
}

// remains is what a cancelled job may leave in the cluster.
type remains struct {
	job         string
	checkpoint  int64
	parallelism int
	// calmPoints were whole when the faults were over. An outage can leave the pins of other points for 20 minutes,
	// and those must go when the next episode drops the job.
	calmPoints []point
}

func (r remains) check(holders []holder, points []point) error {
	marks := 0
	for _, h := range holders {
		pins := func(p point) bool { return strings.HasSuffix(h.Label, fmt.Sprint(pinLabel, p.Checkpoint)) }
		switch {
		case h.Type == "branch", !strings.Contains(h.Label, r.job):
		case strings.HasSuffix(h.Label, fmt.Sprint(", checkpoint ", r.checkpoint)):
			marks++
			continue
		case slices.ContainsFunc(points, pins),
			strings.Contains(h.Label, pinLabel) && !slices.ContainsFunc(r.calmPoints, pins):
			continue
		}
		return fmt.Errorf("%s %s is left (%s), and checkpoint %d is retained", h.Type, h.ID, h.Label, r.checkpoint)
	}
	if marks != r.parallelism {
		return fmt.Errorf("checkpoint %d has %d marks for %d tasks", r.checkpoint, marks, r.parallelism)
	}
	if len(points) == 0 || len(points) > keptPoints {
		return fmt.Errorf("the job has %d resume points, and should keep %d", len(points), keptPoints)
	}
	return nil
}
