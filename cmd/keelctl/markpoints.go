package main

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/jobs/flinkfmt"
)

// pointOf returns the label of a mark that is the pin or the record of a resume point.
func pointOf(m *mark) (flinkfmt.Label, bool) {
	label, ok := flinkfmt.ParseLabel(m.Label)
	return label, ok && label.Point
}

// withWholePoints leaves out the resume points of running jobs, and refuses one that is named by its id.
// Of other points it adds the half that the query has missed, so that records and pins go together.
func (a *app) withWholePoints(ctx context.Context, q *markQuery, marks []*mark) ([]*mark, error) {
	if !slices.ContainsFunc(marks, func(m *mark) bool { _, is := pointOf(m); return is }) {
		return marks, nil
	}
	reply, err := a.listJobs(ctx, &keelstatepb.ListJobsRequest{Keyspace: q.keyspace})
	if err != nil {
		return nil, err
	}
	if reply.GetPartial() {
		return nil, errPartialJobs
	}
	var others []*mark
	kept, points := map[*keelstatepb.JobInfo]bool{}, map[[2]string][]string{}
	for _, m := range marks {
		label, isPoint := pointOf(m)
		if !isPoint {
			others = append(others, m)
			continue
		}
		d := m.state.Declaration()
		at := slices.IndexFunc(reply.GetJobs(), func(j *keelstatepb.JobInfo) bool {
			return j.GetId() == label.JobID && j.GetKeyspace() == d.Keyspace &&
				(j.GetState() == d.Name || j.GetState()+flinkfmt.PointsSuffix == d.Name)
		})
		if at < 0 {
			continue // it is gone
		}
		switch j := reply.GetJobs()[at]; {
		case !j.GetRunning() && !slices.Contains(j.GetAlerts(), "stalled"): // that one is between two restarts
			application := [2]string{j.GetKeyspace(), j.GetState()}
			points[application] = append(points[application], m.ID)
		case len(q.ids) > 0:
			return nil, keel.NewError(keel.ErrPrecondition, keel.OutcomeNotApplied, m.ID,
				"it is a resume point of "+jobName(j)+", which runs, so nothing was released; cancel the job first")
		case !kept[j]:
			kept[j] = true
			a.prose("note: %s runs, so its resume points stay", jobName(j))
		}
	}
	whole, err := a.marksOfPoints(ctx, points)
	return append(whole, others...), err
}

// marksOfPoints returns the records and then the pins of points, given by keyspace and application.
func (a *app) marksOfPoints(ctx context.Context, points map[[2]string][]string) (all []*mark, err error) {
	applications := slices.SortedFunc(maps.Keys(points), func(x, y [2]string) int { return slices.Compare(x[:], y[:]) })
	for _, suffix := range []string{flinkfmt.PointsSuffix, ""} {
		for _, in := range applications {
			found, err := a.findMarks(ctx,
				&markQuery{keyspace: in[0], name: in[1] + suffix, ids: points[in], locate: true})
			if err != nil && !errors.Is(err, keel.ErrUndeclared) {
				return nil, err
			}
			all = append(all, found...)
		}
	}
	return all, nil
}
