package transport

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// countedLog is a leader's log of empty entries, of which an append takes four.
type countedLog struct {
	last, committed atomic.Uint64
	deposed         atomic.Bool
}

func (l *countedLog) Leads(uint64) bool { return !l.deposed.Load() }
func (l *countedLog) Last() uint64      { return l.last.Load() }
func (l *countedLog) Committed() uint64 { return l.committed.Load() }

func (l *countedLog) Extend(m *raft.AppendEntriesRequest) bool {
	for i := m.PrevLogEntry + uint64(len(m.Entries)) + 1; i <= l.last.Load() && len(m.Entries) < 4; i++ {
		m.Entries = append(m.Entries, &raft.Log{Index: i})
	}
	return len(m.Entries) == 4
}

// appendAfter hands the pipeline what raft would, and returns the index that raft continues after.
func appendAfter(t *testing.T, p raft.AppendPipeline, log *countedLog, prev uint64) uint64 {
	t.Helper()
	req := &raft.AppendEntriesRequest{RPCHeader: header("a"), PrevLogEntry: prev}
	log.Extend(req)
	if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
		t.Fatal(err)
	}
	return req.Entries[len(req.Entries)-1].Index
}

func TestBacklogIsSentWholeAndInOrder(t *testing.T) {
	log := &countedLog{}
	log.last.Store(23)
	_, p := leaderAmongMany(t, GroupOptions{Feed: log})
	if last := appendAfter(t, p, log, 1); last != 23 {
		t.Errorf("raft continues after %d", last)
	}
	for next := uint64(2); next <= 23; {
		for _, e := range (<-p.Consumer()).Request().Entries {
			if e.Index != next {
				t.Fatalf("entry %d was answered in place of %d", e.Index, next)
			}
			next++
		}
	}
}

func TestOnlyASpareFollowerGetsItsEntriesTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &countedLog{}
		_, p := leaderAmongMany(t, GroupOptions{Feed: log})
		sent := uint64(1)
		for i, step := range []struct {
			needed  bool
			waits   time.Duration
			entries uint64
		}{{true, 0, 1}, {false, 0, 1}, {false, spareInterval, 2}, {true, spareInterval, 2}, {true, 0, 1}} {
			log.last.Store(sent + 1)
			if log.committed.Store(sent + 2); step.needed {
				log.committed.Store(sent)
			}
			start, before := time.Now(), sent
			later := time.AfterFunc(spareInterval/2, func() { log.last.Add(1) })
			sent = appendAfter(t, p, log, sent)
			later.Stop()
			if waited := time.Since(start); waited != step.waits || sent-before != step.entries {
				t.Errorf("step %d: %d entries after %v", i, sent-before, waited)
			}
			<-p.Consumer()
		}
	})
}
