package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/internal/store/accel"
	"github.com/keelstate/keelstate/internal/store/tuning"
)

// AllSwitches gives every switch the same choice.
func AllSwitches(active, reason string) map[string]tuning.Choice {
	choices := map[string]tuning.Choice{}
	for _, d := range tuning.Definitions {
		choices[d.Name] = tuning.Choice{Active: active, Reason: reason}
	}
	return choices
}

// withSwitches applies the newest switches to an accelerated store and then calls do.
func (r *Replica) withSwitches(do func(*accel.Store) error) error {
	store, release, err := r.machine.Store()
	if err != nil {
		return err
	}
	defer release()
	s, ok := store.(*accel.Store)
	if !ok {
		return nil
	}
	// The view is read under the store's lock, so that an older one never wins.
	err = s.Configure(func(id engine.FamilyID) tuning.Switches {
		if v, err := r.host.View(); err == nil && v.StateByID(uint32(id)) != nil {
			switches := v.StateByID(uint32(id)).Tuning
			switches.Bulk = v.StateByID(uint32(id)).Kind == state.KindBranched.String()
			return switches
		}
		return tuning.Switches{}
	})
	return errors.Join(err, do(s))
}

// checkTuning logs quietly: a store that fails is reported elsewhere.
func (r *Replica) checkTuning() {
	if err := r.withSwitches((*accel.Store).Adapt); err != nil {
		r.Logger.Debug("tuning the store", "error", err)
	}
}

// noMergeWithTTL corrects a store's choices, because the store does not know of TTLs.
func noMergeWithTTL(d *meta.Declaration, choices map[string]tuning.Choice) {
	if d != nil && d.TTL.Used() && choices[tuning.Merge].Active == tuning.On {
		choices[tuning.Merge] = tuning.Choice{Active: tuning.Off, Reason: "with a TTL, an add must read the accumulator"}
	}
}

// AddUsage adds the replica's share of each state to total, which is indexed by state id.
func (r *Replica) AddUsage(total map[uint32]console.Usage, states []*meta.Declaration) {
	store, release, err := r.machine.Store()
	if err != nil {
		return
	}
	defer release()
	stats := store.Stats()
	for _, d := range states {
		id := engine.FamilyID(d.ID)
		u := console.Usage{Shards: 1, Bytes: stats.ByFamilyBytes[id], BufferedBytes: stats.ByFamilyMemtableBytes[id], Accelerations: map[string]int{}}
		if s, ok := store.(*accel.Store); ok {
			u.BufferedBytes += s.PendingBytes(id)
			choices := s.Choices(id)
			noMergeWithTTL(d, choices)
			for name, c := range choices {
				u.Accelerations[name+"="+c.Active] = 1
			}
		}
		if d.Kind == state.KindBranched.String() {
			u.Census = r.censusOf(id)
		}
		total[d.ID] = total[d.ID].Plus(u)
	}
}

// Explain says what the leader's store uses for a state that the metadata has at rev.
func (r *Replica) Explain(ctx context.Context, id uint32, rev base.Revision) (map[string]tuning.Choice, error) {
	if _, err := r.Leading(); err != nil {
		return nil, err
	}
	v, err := r.host.WaitView(ctx, rev)
	if err != nil {
		return nil, err
	}
	if err := r.declareAll(ctx, v); err != nil {
		return nil, err
	}
	choices := AllSwitches(tuning.Off, fmt.Sprintf("engine %s has no accelerations", r.node.opts.Driver.Name()))
	err = r.withSwitches(func(s *accel.Store) (err error) {
		choices, err = s.Explain(engine.FamilyID(id))
		return err
	})
	noMergeWithTTL(v.StateByID(id), choices)
	return choices, err
}
