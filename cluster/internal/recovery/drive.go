package recovery

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/system"
)

// Run returns when ctx ends. While this node leads the system group, it reports what a
// recovery waits for, and ends it.
func (m *Manager) Run(ctx context.Context) {
	tick := time.NewTicker(m.opts.CheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		m.endHold(ctx)
		if s, err := m.host.System(); err == nil {
			if err := m.step(ctx, s); err != nil && ctx.Err() == nil {
				m.opts.Logger.Warn("following a recovery", "error", err)
			}
		}
	}
}

func (m *Manager) step(ctx context.Context, s *system.System) error {
	seen, err := s.View()
	if _, notLeader := s.Leading(); notLeader != nil || err != nil || seen.RunningRecovery() == nil {
		return nil
	}
	brief, cancel := context.WithTimeout(ctx, briefSurvey)
	defer cancel()
	surveys, silent := m.ask(brief, survivorsIn(seen, nil), surveyRequest{})
	waiting := waitsFor(seen, surveys)
	if waiting != "" && silent != nil {
		waiting += "; " + silent.Error()
	} else if waiting == "" {
		waiting = s.LacksVoters(seen)
	}
	_, err = s.Update(ctx, func(v *meta.View) (broadcast.Txn, error) {
		op := v.RunningRecovery()
		if op == nil || op.ID != seen.RunningRecovery().ID {
			return broadcast.Txn{}, nil
		}
		if txn, err := meta.EndRecoveredSessionsTxn(v, op); err != nil || !meta.Empty(txn) {
			return txn, err
		}
		switch waiting {
		case "":
			return meta.AdvanceOperationTxn(v, m.host.WallMs(), op.ID, meta.PhaseDone, "")
		case op.Error:
			return broadcast.Txn{}, nil
		}
		return meta.AdvanceOperationTxn(v, m.host.WallMs(), op.ID, op.Phase, waiting)
	})
	return err
}

// waitsFor is empty once every shard serves the new incarnation with all its replicas.
func waitsFor(v *meta.View, surveys []*Survey) string {
	ready := 0
	for _, rec := range v.Shards() {
		if slices.ContainsFunc(membersOf(surveys, rec.ID), func(m Member) bool { return m.Settled && m.Incarnation == v.Cluster().Incarnation }) {
			ready++
		}
	}
	if ready == len(v.Shards()) {
		return ""
	}
	text := fmt.Sprintf("%d of %d shards are ready", ready, len(v.Shards()))
	for _, s := range surveys {
		if len(s.Problems) > 0 {
			return fmt.Sprintf("%s; %s; it keeps trying. If that source is lost, repeat keelctl cluster recover to choose another", text, s.Problems[0])
		}
	}
	return text
}
