package jobs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// namedInRefusal bounds the jobs in an error.
const namedInRefusal = 3

// GuardRollback refuses a rollback to a checkpoint if it would harm a job outside of some keyspaces: one
// that runs, or has made progress since the checkpoint began.
func (m *Manager) GuardRollback(ctx context.Context, checkpoint uint64, own []string) error {
	v, err := m.sync(ctx)
	if err != nil {
		return err
	}
	c, running := v.Checkpoint(checkpoint), v.RunningRollback()
	if c == nil || running != nil && running.Checkpoint == checkpoint && !running.Opening() {
		return nil // the rollback itself refuses the one and joins the other
	}
	if !hasJobs(slices.DeleteFunc(v.States(),
		func(d *meta.Declaration) bool { return slices.Contains(own, d.Keyspace) })) {
		return nil
	}
	l := m.surveyLeaders(ctx, v)
	sinceMs, caveat := c.CreatedMs, ""
	if misdated(c, m.host.WallMs()) {
		sinceMs, caveat = 1, " (the checkpoint is dated in the future, so progress of any age counts)"
	}
	var harmed []string
	for _, j := range l.Jobs {
		if !slices.Contains(own, j.Keyspace) && (j.Running || j.ProgressMs >= sinceMs) {
			harmed = append(harmed, j.String())
		}
	}
	switch {
	case len(harmed) > namedInRefusal:
		harmed = append(harmed[:namedInRefusal], fmt.Sprintf("%d more", len(harmed)-namedInRefusal))
	case len(harmed) == 0 && l.Partial:
		return &base.Error{Cause: base.ErrNotReady, Ordinal: -1, RetryAfter: time.Second,
			Hint: "the leader of a shard did not answer, so the jobs that a rollback harms are not known"}
	case len(harmed) == 0:
		return nil
	}
	return &base.Error{Cause: base.ErrPrecondition, Field: "own_keyspaces", Ordinal: -1, Hint: fmt.Sprintf(
		"a rollback takes all keyspaces back, and would harm %s%s; see keelctl checkpoint rollback %d --dry-run",
		strings.Join(harmed, ", "), caveat, checkpoint)}
}
