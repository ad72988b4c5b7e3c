package crashtest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

// This file has the part of the fixtures that cluster version 4 adds, in the keyspace "jobs".

const (
	recordsPerRound = 12
	century         = 100 * 365 * 24 * time.Hour
)

// jobKeys spread over the key groups of both owners.
var jobKeys = []string{"a", "b", "c", "d", "e", "f"}

// jobStates are the handles of one client.
type jobStates struct {
	client         *keel.Client
	versions       *keel.Branched
	offsets, bytes *keel.Job
	counts         *keel.Reducing[int64]
	ends           *keel.EventTimers
	alarms         *keel.ProcessingTimers
	carts          *keel.Map[string, int64]
}

// jobStates declares the states if they are new. The caller closes the client, or the end of the test does.
func (o operator) jobStates() jobStates {
	s, ctx := jobStates{client: o.client()}, o.t.Context()
	k := s.client.Keyspace("jobs", keel.String.Type())
	var errs [7]error
	s.versions, errs[0] = keel.DeclareBranched(ctx, k, "versions")
	s.offsets, errs[1] = keel.DeclareJob(ctx, k, "offsets")
	s.bytes, errs[2] = keel.DeclareJob(ctx, k, "bytes")
	s.counts, errs[3] = keel.DeclareReducing(ctx, k, "counts", "sum", keel.Int64)
	s.ends, errs[4] = keel.DeclareEventTimers(ctx, k, "ends")
	s.alarms, errs[5] = keel.DeclareProcessingTimers(ctx, k, "alarms")
	s.carts, errs[6] = keel.DeclareMap(ctx, k, "carts", keel.String, keel.Int64)
	noError(o.t, errors.Join(errs[:]...))
	return s
}

func (o operator) commit(batch *keel.Batch) {
	o.t.Helper()
	_, err := batch.Commit(o.t.Context())
	noError(o.t, err)
}

// writeJob leaves its client open, so that a killed node has open branches.
func (o operator) writeJob(round int) {
	o.do(fmt.Sprintf("quota set jobs --mutations-per-second %d --bytes-per-second 64MiB --stored-bytes %dGiB",
		100_000+round, round))
	o.do(fmt.Sprintf("quota set unused --non-keyed-bytes %dKiB", round))
	// The changes must outlive the recording.
	o.do("state declare jobs carts --kind map --value-type int64 --feed --feed-age 36500d --feed-bytes 8MiB")
	s := o.jobStates()
	o.writeVersions(s, round)
	o.readSource(s, round)
	owner, err := s.bytes.Acquire(o.t.Context(), keel.KeyGroups{}, "with bytes")
	noError(o.t, err)
	o.commit(owner.Batch().Add(s.counts.In("bytes").AddOp("a", 1)).SetPosition([]byte{0xff, 0, byte(round)}))
	for _, key := range jobKeys {
		at := time.UnixMilli(int64(1000 * round))
		o.commit(s.client.Batch().Add(
			s.ends.SetOp(key, at), s.ends.In("w").SetOp(key, at.Add(century)),
			s.ends.In("w").DeleteOp(key, at.Add(century-time.Second)),
			s.alarms.SetOp(key, at), s.alarms.SetOp(key, at.Add(2*century)),
			s.carts.PutOp(key, fmt.Sprint("item", round), int64(round)),
			s.carts.RemoveOp(key, fmt.Sprint("item", round-1))))
	}
}

// writeVersions continues from the mark of the round before. Its branch then changes what no mark may show.
func (o operator) writeVersions(s jobStates, round int) {
	branch, mark, from := fmt.Sprint("run-", round), fmt.Sprint("mark-", round), ""
	if round > 1 {
		from = fmt.Sprint("mark-", round-1)
	}
	for _, key := range jobKeys {
		for _, v := range []*keel.Branched{s.versions, s.versions.In("w")} {
			o.commit(s.client.Batch().Add(
				v.OpenOp(key, branch, from, ""),
				v.WriteOp(key, branch, textRow("shared", mark), textRow(fmt.Sprint("only", round), key),
					keel.Row{Key: fmt.Append(nil, "only", round-2), Absent: true}),
				v.MarkOp(key, branch, mark, fmt.Sprint("round é", round), 3),
				v.WriteOp(key, branch, textRow("shared", "released")),
				v.MarkOp(key, branch, "released-"+mark, "", 4),
				v.ReleaseOp(key, "released-"+mark),
				v.WriteOp(key, branch, textRow("shared", "unmarked"), textRow("unmarked", ""))))
		}
	}
}

func textRow(key, value string) keel.Row { return keel.Row{Key: []byte(key), Value: []byte(value)} }

// readSource lets two workers read a source of so many rounds from its start. Each record adds 1 to a key.
// It returns the offsets that the workers were told to start from.
func (o operator) readSource(s jobStates, rounds int) (offsets []uint64) {
	ctx := o.t.Context()
	for worker := range 2 {
		groups, err := s.client.Share(ctx, worker, 2)
		noError(o.t, err)
		owner, err := s.offsets.Acquire(ctx, groups, fmt.Sprint("worker ", worker))
		noError(o.t, err)
		for _, partition := range []string{"p0", "p1"} {
			from, err := owner.Offset(partition)
			noError(o.t, err)
			offsets = append(offsets, from)
			batch := owner.Batch()
			for offset := range rounds * recordsPerRound {
				if key := jobKeys[offset%len(jobKeys)]; owner.Owns(key) {
					batch.Record(partition, uint64(offset), s.counts.AddOp(key, 1))
				} else {
					batch.Record(partition, uint64(offset))
				}
			}
			o.commit(batch)
		}
		noError(o.t, owner.Flush(ctx))
	}
	return offsets
}

// jobContent is the part of content that is in the keyspace "jobs".
func (o operator) jobContent() []string {
	s, ctx := o.jobStates(), o.t.Context()
	defer closeClient(s.client)
	lines := slices.Concat(
		o.items("quota list", "keyspace",
			"maxMutationsPerSecond", "maxBytesPerSecond", "maxStoredBytes", "maxNonKeyedBytes"),
		o.items("state list jobs", "name", "stateKind", "keyType", "valueType", "feedAgeMs", "feedBytes"),
		o.items("scan jobs counts", "key", "namespace", "value"),
		o.items("scan jobs carts", "key", "userKey", "value"))
	for h, err := range s.versions.Holders(ctx) {
		noError(o.t, err)
		if h.IsMark { // branches end with their session
			lines = append(lines, fmt.Sprintf("mark %s of %v/%q: %q, made at %d after %d writes: %q",
				h.ID, h.Key, namespaceText(h.Namespace), h.Label, h.Created.UnixMilli(), h.Writes,
				o.rows(partitionsOf(s.versions, h.Namespace).Mark(h.Key, h.ID))))
		}
	}
	for _, job := range []*keel.Job{s.offsets, s.bytes} {
		owners, err := job.Owners(ctx, keel.KeyGroups{})
		noError(o.t, err)
		for _, g := range owners {
			lines = append(lines, fmt.Sprintf("job %s, key group %d: %q with token %d at %x",
				job.Declaration().Name, g.Group, g.Label, g.Token, g.Position))
		}
	}
	for _, name := range []string{"ends", "alarms"} {
		lines = append(lines, o.items("timer list jobs "+name, "key", "namespace", "timeMs", "version")...)
	}
	changes, _, err := o.changes(keel.WatchOptions{Start: keel.FromOldest})
	noError(o.t, err)
	return append(lines, changes...)
}

func namespaceText(n keel.Namespace) string {
	name, _ := n.Bytes()
	return string(name)
}

func partitionsOf(state *keel.Branched, n keel.Namespace) *keel.Branched {
	if name, ok := n.Bytes(); ok {
		return state.In(string(name))
	}
	return state
}

func (o operator) rows(contents *keel.Contents) (rows []string) {
	for row, err := range contents.Range(o.t.Context(), nil, nil) {
		noError(o.t, err)
		rows = append(rows, fmt.Sprintf("%s=%s", row.Key, row.Value))
	}
	return rows
}

// changes reads the feed to its end. It returns a line for each key, with that key's changes in order.
func (o operator) changes(from keel.WatchOptions) (lines []string, cursor string, err error) {
	s := o.jobStates()
	defer closeClient(s.client)
	byKey := map[any]string{}
	for page, err := range s.carts.Watch(o.t.Context(), from) {
		if err != nil {
			return nil, "", err
		}
		for _, c := range page.Changes {
			byKey[c.Key] += fmt.Sprintf(" %s %s=%d", c.Op, c.UserKey, c.Value)
		}
		if cursor = page.Cursor(); page.CaughtUp {
			break
		}
	}
	for key, changes := range byKey {
		lines = append(lines, fmt.Sprint("changes of ", key, ":", changes))
	}
	slices.Sort(lines)
	return lines, cursor, nil
}

// expectCursor resumes from the recorded cursor, which gives the changes of rounds 3 and 4 or fails with refusal.
func (o operator) expectCursor(f fixture, refusal error) {
	o.t.Helper()
	if f.Cursor == "" {
		return // the baseline had no feeds
	}
	var want []string
	if refusal == nil {
		for _, key := range jobKeys {
			want = append(want, "changes of "+key+": put item3=3 remove item2=0 put item4=4 remove item3=0")
		}
	}
	got, _, err := o.changes(keel.WatchOptions{Cursor: f.Cursor})
	if !errors.Is(err, refusal) || !slices.Equal(got, want) {
		o.t.Errorf("after the cursor: %q, %v\nwant %q, %v", got, err, want, refusal)
	}
}

// expectJobContinues uses what so many rounds have stored, as a restarted job does.
func (o operator) expectJobContinues(rounds int) {
	o.t.Helper()
	s, ctx := o.jobStates(), o.t.Context()
	defer closeClient(s.client)

	stored := uint64(rounds * recordsPerRound)
	if got := o.readSource(s, rounds+1); !slices.Equal(got, []uint64{stored, stored, stored, stored}) {
		o.t.Errorf("the workers start from the offsets %v, want %d", got, stored)
	}
	for _, key := range jobKeys {
		want := int64(2 * (rounds + 1) * recordsPerRound / len(jobKeys))
		if got, _, err := s.counts.Get(ctx, key); err != nil || got != want {
			o.t.Errorf("after the source was read again, %s counts %d, %v; want %d", key, got, err, want)
		}
	}

	mark := fmt.Sprint("mark-", rounds)
	o.commit(s.client.Batch().Add(
		s.versions.OpenOp("a", "resumed", mark, ""), s.versions.WriteOp("a", "resumed", textRow("shared", "resumed"))))
	var only []string
	for round := max(1, rounds-1); round <= rounds; round++ {
		only = append(only, fmt.Sprintf("only%d=a", round))
	}
	for shared, contents := range map[string]*keel.Contents{
		"resumed": s.versions.Branch("a", "resumed"), mark: s.versions.Mark("a", mark),
	} {
		if got, want := o.rows(contents), append(slices.Clone(only), "shared="+shared); !slices.Equal(got, want) {
			o.t.Errorf("the partition has %q, want %q", got, want)
		}
	}

	o.expectTimersFireOnce(s, rounds*len(jobKeys), s.ends.ConsumeOp, func() ([]keel.Timer, error) {
		return s.ends.Due(ctx, keel.KeyGroups{}, time.UnixMilli(60_000), 100)
	})
	o.expectTimersFireOnce(s, rounds*len(jobKeys), s.alarms.ConsumeOp, func() ([]keel.Timer, error) {
		return s.alarms.DueNow(ctx, keel.KeyGroups{}, 100)
	})
}

func (o operator) expectTimersFireOnce(
	s jobStates, want int, consume func(keel.Timer) keel.Mutation, due func() ([]keel.Timer, error),
) {
	o.t.Helper()
	fired := 0
	// A page may lack the timers of a shard that answers late.
	eventually(o.t, "the timers that are due have fired", func() error {
		timers, err := due()
		noError(o.t, err)
		for _, timer := range timers {
			o.commit(s.client.Batch().Add(consume(timer)))
		}
		if fired += len(timers); fired < want || len(timers) > 0 {
			return fmt.Errorf("%d of %d have", fired, want)
		}
		return nil
	})
	if fired != want {
		o.t.Errorf("%d timers fired, want %d", fired, want)
	}
}
