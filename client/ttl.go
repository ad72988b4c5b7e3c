package keel

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/state/ttl"
)

// TTL is the time to live of a state's values, list elements and map entries.
// Durations are whole milliseconds. docs/ttl.md has the details.
type TTL struct {
	// Duration is from 1 ms to 100 years.
	Duration time.Duration
	// RefreshOnRead restarts the time to live on reads too. Such a read costs a write.
	RefreshOnRead bool
	// ReturnExpired lets reads return expired values until they are cleaned up.
	ReturnExpired bool
	// EventTime measures by the keyspace's watermark instead of the shard clock. It
	// cannot be changed later.
	EventTime bool
	// Idle, if not 0, is how long after the last watermark event time starts to
	// advance with the shard clock.
	Idle time.Duration

	// These switch off one way of removing expired values.
	NoReadCleanup, NoSnapshotCleanup, NoCompactionCleanup bool
	// IncrementalCleanup is how many entries are checked for each access to the state.
	IncrementalCleanup int
	// CompactionPeriod is how often replicas look for expired values to compact away.
	// The default is half of Duration, and at least 20 seconds.
	CompactionPeriod time.Duration
}

// WithTTL returns the keyspace such that the states declared through it get the TTL,
// also if they exist already.
func (k *Keyspace) WithTTL(t TTL) *Keyspace {
	out := *k
	out.ttl = &t
	return &out
}

// validate refuses what the request cannot express; the cluster checks the rest.
func (t *TTL) validate() error {
	if t == nil {
		return nil
	}
	for _, f := range []struct {
		name         string
		value, least time.Duration
	}{{"ttl", t.Duration, time.Millisecond}, {"ttl.idle", t.Idle, 0}, {"ttl.compaction_period", t.CompactionPeriod, 0}} {
		if f.value < f.least || f.value.Milliseconds() > ttl.MaxMs || f.value%time.Millisecond != 0 {
			return invalid(f.name, fmt.Sprintf("it is %v; use whole milliseconds from 1 ms to 100 years", f.value))
		}
	}
	if t.IncrementalCleanup < 0 {
		return invalid("ttl.incremental_cleanup", "use 0 for none, or a number of entries per access")
	}
	return nil
}

// explainOldNode adds the remedy when a node of the first release refuses a TTL, or an
// older node does not know a kind.
func explainOldNode(d Declaration, err error) error {
	if kinds[d.Kind] >= kinds[KindBranched] && errors.Is(err, ErrInvalid) && asError(err).Field == "declaration.kind" {
		return needsVersion4(string(d.Kind)+" state", OutcomeNotApplied)
	}
	if d.TTL == nil || !errors.Is(err, ErrUnsupported) || asError(err).Field != "declaration.ttl_ms" {
		return err
	}
	return NewError(ErrPrecondition, OutcomeNotApplied, "cluster_version",
		"TTL needs cluster version 2; upgrade every node, then run: keelctl cluster upgrade finalize")
}

func needsVersion4(what string, outcome Outcome) *Error {
	return NewError(ErrPrecondition, outcome, "cluster_version", what+" needs cluster version 4; upgrade every node, then run: keelctl cluster upgrade finalize")
}

// explainOldOp adds the remedy when an older node does not know an operation or a query of ranges.
func explainOldOp(e *Error) *Error {
	if e == nil || !errors.Is(e, ErrInvalid) {
		return e
	}
	first := int(keelstatepb.QueryKind_QUERY_KIND_RANGE)
	if strings.HasSuffix(e.Field, "].op") {
		first = int(keelstatepb.MutationOp_MUTATION_OP_MAP_REMOVE_RANGE)
	}
	var number int
	if _, err := fmt.Sscanf(e.Hint, "%d is unknown to this version", &number); err != nil || number < first {
		return e
	}
	old := needsVersion4("the call", e.Outcome)
	old.Shard, old.Ordinal = e.Shard, e.Ordinal
	return old
}

func (t *TTL) toWire() (ms uint64, options *keelstatepb.TtlOptions) {
	if t == nil {
		return 0, nil
	}
	return uint64(t.Duration.Milliseconds()), &keelstatepb.TtlOptions{
		RefreshOnRead: t.RefreshOnRead, ReturnExpired: t.ReturnExpired, EventTime: t.EventTime, IdleMs: uint64(t.Idle.Milliseconds()),
		NoReadCleanup: t.NoReadCleanup, NoSnapshotCleanup: t.NoSnapshotCleanup, NoCompactionCleanup: t.NoCompactionCleanup,
		IncrementalCleanup: uint64(t.IncrementalCleanup), CompactionPeriodMs: uint64(t.CompactionPeriod.Milliseconds()),
	}
}

func ttlOf(d *keelstatepb.Declaration) *TTL {
	if d.GetTtlMs() == 0 {
		return nil
	}
	o := d.GetTtlOptions()
	duration := func(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }
	return &TTL{
		Duration: duration(d.GetTtlMs()), RefreshOnRead: o.GetRefreshOnRead(), ReturnExpired: o.GetReturnExpired(),
		EventTime: o.GetEventTime(), Idle: duration(o.GetIdleMs()),
		NoReadCleanup: o.GetNoReadCleanup(), NoSnapshotCleanup: o.GetNoSnapshotCleanup(), NoCompactionCleanup: o.GetNoCompactionCleanup(),
		IncrementalCleanup: int(o.GetIncrementalCleanup()), CompactionPeriod: duration(o.GetCompactionPeriodMs()),
	}
}
