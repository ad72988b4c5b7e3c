package cluster_test

import (
	"testing"
	"time"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/keygroup"
)

func TestJobsTimersRangesAndFeedsWaitForTheUpgrade(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newUpgradeKit(t, 0, 0, 3)
		var list state.Declaration
		declare := func(name string, kind state.Kind, values keygroup.Type, f feed.Settings) func() error {
			return func() error {
				d, _, rev, err := k.Node(0).Declare(k.ctx(), state.Declaration{Keyspace: "jobs", Name: name, Kind: kind, KeyType: keygroup.String, ValueType: values, Feed: f})
				if k.rev = max(k.rev, rev); err == nil && kind == state.KindList {
					list = d
				}
				return err
			}
		}
		k.Eventually("the list is declared", declare("list", state.KindList, keygroup.Bytes, feed.Settings{}))
		watched := feed.Settings{RetentionMs: 1000, RetentionBytes: 1 << 20}
		features := map[string]func() error{
			"ownership of key groups": declare("job", state.KindJob, keygroup.Bytes, feed.Settings{}),
			"a set of timers":         declare("timers", state.KindProcessingTimers, keygroup.Int64, feed.Settings{}),
			"a change feed":           declare("list", state.KindList, keygroup.Bytes, watched),
			"removing a range or trimming a list": func() error {
				result := k.write(state.Mutation{State: list.ID, Op: state.OpListKeepLast, Key: []byte("k"), Value: state.CountValue(1)})
				if result.Err != nil {
					k.seq-- // it was refused before the log, so its number is free
				}
				return result.Failure()
			},
			"reading a range or a watermark": func() error {
				_, err := k.readAt(k.Leader(1), time.Second, state.Query{State: list.ID, Kind: state.QueryRange, Key: []byte("k"), Reverse: true})
				return err
			},
		}
		for name, use := range features {
			k.refuses(name+" needs cluster version 4", use)
		}
		k.refuses("a change feed needs", declare("new", state.KindValue, keygroup.Bytes, watched))
		k.restartWith(2, 0)
		k.Eventually("the upgrade is finalized", func() error { return k.finalize() })
		for name, use := range features {
			k.Eventually(name, use)
		}
	})
}
