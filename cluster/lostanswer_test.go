package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// heldProposal is a transaction that has reached the system leader, and whose sender waits.
type heldProposal struct {
	commit func() error
	answer chan<- error
}

// holdProposal runs call in the background, and returns the next forwarded transaction that has a text.
func (k *kit) holdProposal(text string, call func() error) (heldProposal, <-chan error) {
	k.t.Helper()
	held, result := make(chan heldProposal, 1), make(chan error, 1)
	var taken atomic.Bool
	k.Node(k.Leader(base.SystemGroup)).InterceptProposals(
		func(ctx context.Context, txn []byte, commit func() error) error {
			if !bytes.Contains(txn, []byte(text)) || taken.Swap(true) {
				return commit()
			}
			answer := make(chan error, 1)
			held <- heldProposal{commit, answer}
			select {
			case err := <-answer:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	go func() { result <- call() }()
	eventually(k.t, "the transaction is proposed", func() bool { return len(held) > 0 })
	return <-held, result
}

func (k *kit) noError(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

// lostAnswerKit has the leader of the system group, and a node that forwards to it.
type lostAnswerKit struct {
	*rollingKit
	leader, caller int
}

func newLostAnswerKit(t *testing.T) lostAnswerKit {
	k := newRollingKit(t, testcluster.Options{Engine: "mem", Shards: 1})
	leader := k.Leader(base.SystemGroup)
	return lostAnswerKit{k, leader, (leader + 1) % 3}
}

func (k lostAnswerKit) saveAt(node int, number *uint64) error {
	return k.Node(node).CreateSavepoint(k.ctx(), func(c *cluster.CheckpointInfo) error {
		*number = c.Number
		return nil
	})
}

func TestOneCallStartsOneCheckpoint(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(lostAnswerKit, heldProposal)
		want      uint64
	}{
		"the request is lost": {func(lostAnswerKit, heldProposal) {}, 1},
		"the answer is lost":  {func(k lostAnswerKit, p heldProposal) { k.noError(p.commit()) }, 1},
		"it ends before the caller looks": {func(k lostAnswerKit, p heldProposal) {
			k.noError(p.commit())
			k.mustCreate()
		}, 1},
		"a later caller gets its number": {func(k lostAnswerKit, _ heldProposal) {
			sent := time.Now() // starts of one number, kind and millisecond count as the same
			eventually(k.t, "the clock advances", func() bool { return time.Since(sent) > time.Millisecond })
			k.noError(k.saveAt(k.leader, new(uint64)))
		}, 2},
		"the request arrives late": {func(k lostAnswerKit, p heldProposal) {
			k.Node(k.leader).InterceptProposals(func(_ context.Context, _ []byte, commit func() error) error {
				_ = p.commit() // its conditions hold only once
				return commit()
			})
		}, 1},
	} {
		simulatedRun(t, name, func(t *testing.T) {
			k := newLostAnswerKit(t)
			var number uint64
			p, result := k.holdProposal(`"savepoint"`, func() error { return k.saveAt(k.caller, &number) })
			c.meanwhile(k, p)
			p.answer <- base.ErrOutcomeUnknown
			if err := <-result; err != nil || number != c.want {
				t.Errorf("the call made savepoint %d, want %d: %v", number, c.want, err)
			}
		})
	}
}

func TestAStartThatCannotBeConfirmedHasAnUnknownOutcome(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newLostAnswerKit(t)
		p, result := k.holdProposal(`"savepoint"`, func() error { return k.saveAt(k.caller, new(uint64)) })
		k.noError(p.commit())
		k.Stop(3 - k.leader - k.caller)
		k.Stop(k.leader)
		if err := <-result; base.OutcomeOf(err) != base.OutcomeUnknown {
			t.Errorf("the savepoint was started, and the call returned %v", err)
		}
	})
}

func TestARollbackWhoseAnswerIsLostKeepsLaterWrites(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newLostAnswerKit(t)
		number, was := k.checkpoint(), k.top.Incarnation
		var last *cluster.RollbackInfo
		p, result := k.holdProposal(meta.PhaseRollbackPrepare, func() (err error) {
			last, err = k.back(k.caller, number, nil)
			return err
		})
		k.noError(p.commit())
		k.renew(was)
		k.more()
		later := k.checkpoint()
		p.answer <- base.ErrOutcomeUnknown
		k.noError(<-result)
		if last.Incarnation != was+1 {
			t.Fatalf("one call led from incarnation %d to %d", was, last.Incarnation)
		}
		k.holds(later)
	})
}

func TestADeletionWhoseAnswerIsLostSucceeds(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newLostAnswerKit(t)
		number := k.checkpoint()
		p, result := k.holdProposal("", func() error { return k.Node(k.caller).DeleteCheckpoint(k.ctx(), number) })
		k.noError(p.commit())
		eventually(t, "the checkpoint is gone", func() bool {
			_, err := k.Node(k.leader).Checkpoint(k.ctx(), number)
			return errors.Is(err, base.ErrNotFound)
		})
		p.answer <- base.ErrOutcomeUnknown
		k.noError(<-result)
	})
}

// The first process stores the log. The second replays the barrier and stores files, under the same attempt.
func TestAnUploaderDoesNotTakeAnEarlierReportForItsOwn(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var metrics [3]*prometheus.Registry
		k := newRollingKit(t, testcluster.Options{Engine: "mem", Shards: 1, Configure: func(i int, o *cluster.Options) {
			inChangelogMode(i, o)
			metrics[i] = prometheus.NewRegistry()
			o.Registerer = metrics[i]
		}})
		uploader := 0
		for id := k.mustCreate().Shards[0].Uploader; testcluster.ID(uploader) != id; {
			uploader++
		}
		if k.Leader(base.SystemGroup) == uploader {
			k.noError(k.Node(uploader).HandOverSystem(k.ctx()))
		}
		k.more()
		const report = `"` + string(meta.CheckpointShardUploaded) + `"`
		first, created := k.holdProposal(report, func() error {
			_, err := k.create((uploader + 1) % 3)
			return err
		})
		k.Stop(uploader)
		second, started := k.holdProposal(report, func() error { return k.TryStart(uploader) })
		k.noError(errors.Join(<-started, first.commit()))
		second.answer <- second.commit()
		k.noError(<-created)

		eventually(t, "the upload ends", func() bool { return k.uploadOutcome(metrics[uploader]) != "" })
		if got := k.uploadOutcome(metrics[uploader]); got != "abandoned" {
			t.Errorf("an upload that was never registered counts as %s", got)
		}
		k.saved[2] = k.contents(k.keys)
		k.more()
		k.mustLog(0)
		k.mustBack(2)
	})
}

// uploadOutcome says how a node's only upload has ended, if it has.
func (k *kit) uploadOutcome(metrics *prometheus.Registry) string {
	families, err := metrics.Gather()
	k.noError(err)
	for _, f := range families {
		if f.GetName() == "keelstate_checkpoint_uploads_total" {
			return f.Metric[0].Label[1].GetValue()
		}
	}
	return ""
}
