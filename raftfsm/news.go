package raftfsm

import (
	"slices"
	"sync"

	"github.com/keelstate/keelstate/engine"
)

// news wakes the readers that wait for a state's timers or changes, and no others.
type news struct {
	noted []engine.FamilyID // since the last commit; belongs to the apply goroutine

	mu     sync.Mutex
	topics map[engine.FamilyID]*topic
	// adopted is the sequence at which the store was last replaced.
	adopted uint64
}

type topic struct {
	sequence uint64        // of the last commit with news
	next     chan struct{} // closed by the next one; nil while nobody waits
}

func (n *news) note(id engine.FamilyID) {
	if !slices.Contains(n.noted, id) {
		n.noted = append(n.noted, id)
	}
}

func (n *news) topicLocked(id engine.FamilyID) *topic {
	if n.topics[id] == nil {
		if n.topics == nil {
			n.topics = map[engine.FamilyID]*topic{}
		}
		n.topics[id] = &topic{sequence: n.adopted}
	}
	return n.topics[id]
}

func (t *topic) wake(sequence uint64) {
	if t.sequence = sequence; t.next != nil {
		close(t.next)
		t.next = nil
	}
}

func (n *news) publish(sequence uint64) {
	if len(n.noted) == 0 {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range n.noted {
		n.topicLocked(id).wake(sequence)
	}
	n.noted = n.noted[:0]
}

func (n *news) wakeAll(sequence uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range sortedIDs(n.topics) {
		n.topics[id].wake(sequence)
	}
	n.topics, n.adopted = nil, sequence
}

// News returns a channel that is closed once a state may have got a timer or a change in its
// feed after a sequence. It says nothing of other events, so wait for it with a timeout.
func (m *Machine) News(id engine.FamilyID, sequence uint64) <-chan struct{} {
	m.news.mu.Lock()
	defer m.news.mu.Unlock()
	t := m.news.topicLocked(id)
	if t.next == nil {
		t.next = make(chan struct{})
	}
	if t.sequence <= sequence {
		return t.next
	}
	past := make(chan struct{})
	close(past)
	return past
}
