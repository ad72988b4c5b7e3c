package sweeper

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

const (
	// A trim waits until it can remove this part of the retention, because each leaves a range
	// tombstone per key group.
	trimPart = 8
	// groupsPerRound spaces out the looks at a shard with very many key groups.
	groupsPerRound = 1024
)

// Retention trims change feeds. It is ready for use as a zero value.
type Retention struct {
	rest int
	// idle has the feeds that need no look until the shard writes or a time comes.
	idle map[feed.Settings]idleFeed
}

type idleFeed struct{ sequence, untilMs uint64 }

// groupLog is what a key group has in a feed.
type groupLog struct {
	state.FeedLog
	group                  keygroup.Group
	floor                  uint64
	bytes, total, oldestMs uint64
}

// Round removes the changes that are older than their feed's retention, or beyond the shard's
// share of its bytes.
func (r *Retention) Round(shard Shard, feeds []feed.Settings, nowMs uint64) error {
	if r.rest--; r.rest >= 0 {
		return nil
	}
	h := shard.Machine.Header()
	r.rest = h.Range.Len() / groupsPerRound
	before := r.idle
	r.idle = map[feed.Settings]idleFeed{}
	for _, f := range feeds {
		idle, ok := before[f]
		if !ok || idle.sequence != h.Sequence || nowMs >= idle.untilMs {
			var err error
			if idle, err = trim(shard, f, nowMs); err != nil {
				return err
			}
		}
		r.idle[f] = idle
	}
	return nil
}

func trim(shard Shard, f feed.Settings, nowMs uint64) (idleFeed, error) {
	v, err := shard.Machine.View()
	if err != nil {
		return idleFeed{}, err
	}
	defer v.Close()
	logs, err := logsOf(v, engine.FamilyID(f.ID))
	if err != nil {
		return idleFeed{}, err
	}
	idle := idleFeed{v.Sequence, math.MaxUint64}
	for _, l := range logs {
		idle.untilMs = min(idle.untilMs, l.oldestMs+f.RetentionMs+f.RetentionMs/trimPart)
	}
	most := largestLog(logs, f.RetentionBytes/uint64(v.M)*uint64(v.Range.Len()))
	if nowMs < idle.untilMs && most == math.MaxUint64 {
		return idle, nil
	}
	var cuts []state.Mutation
	for _, l := range logs {
		var cut uint64
		left := l.bytes
		err := l.After(v.Engine(), l.floor, func(row state.FeedRow) bool {
			if left <= most && row.ClockMs+f.RetentionMs > nowMs {
				return false
			}
			cut, left = row.Sequence, l.total-row.Total
			return true
		})
		if err != nil {
			return idleFeed{}, err
		}
		if cut != 0 {
			cuts = append(cuts, state.Mutation{State: engine.FamilyID(f.ID), Op: state.OpFeedTrim, Group: l.group, Value: binary.BigEndian.AppendUint64(nil, cut)})
		}
	}
	v.Close()
	for part := range slices.Chunk(cuts, entryBytes/callBytes) {
		req := round{shard, v.Header}.request()
		for i, m := range part {
			req.Mutations = append(req.Mutations, raftfsm.Mutation{Ordinal: uint32(i), Mutation: m})
		}
		if err := shard.Write(req); err != nil {
			return idleFeed{}, err
		}
	}
	return idleFeed{}, nil
}

// logsOf returns the logs that have rows.
func logsOf(v *raftfsm.ReadView, id engine.FamilyID) (logs []groupLog, err error) {
	for g := v.Range.Lo; g < v.Range.Hi && v.Declaration(id) != nil; g++ {
		l := groupLog{FeedLog: v.Layout().FeedLog(id, g), group: g}
		floor, err := l.Floor(v.Engine())
		if err != nil {
			return nil, err
		}
		first, err := l.Next(v.Engine(), floor.Sequence)
		if err != nil {
			return nil, err
		}
		if first.Sequence == 0 {
			continue
		}
		last, err := l.Last(v.Engine())
		if err != nil {
			return nil, err
		}
		l.floor, l.bytes, l.total, l.oldestMs = floor.Sequence, last.Total-floor.Total, last.Total, first.ClockMs
		logs = append(logs, l)
	}
	return logs, nil
}

// largestLog returns the size to which the largest logs must be cut. So a busy key group loses
// its own history before that of quiet ones.
func largestLog(logs []groupLog, limit uint64) uint64 {
	var sizes []uint64
	var total uint64
	for _, l := range logs {
		sizes, total = append(sizes, l.bytes), total+l.bytes
	}
	if total <= limit {
		return math.MaxUint64
	}
	slices.Sort(sizes)
	room := limit - limit/trimPart
	for sizes[0] <= room/uint64(len(sizes)) {
		room, sizes = room-sizes[0], sizes[1:]
	}
	return room / uint64(len(sizes))
}
