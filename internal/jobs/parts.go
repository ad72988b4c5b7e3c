package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/internal/base"
)

// partBytes is well below the limit of a call between nodes.
const partBytes = 2 << 20

// part names a piece of a large answer. In an answer, Index is the number of pieces.
type part struct {
	Answer uint64 `json:"answer"`
	Index  int    `json:"index"`
}

// largeAnswers keeps answers that exceed a call until the caller has fetched them, or has given up.
type largeAnswers struct {
	mu     sync.Mutex
	last   uint64
	pieces map[uint64][][]byte
}

// encode returns an answer, or one that says how to fetch it.
func (l *largeAnswers) encode(a answer) ([]byte, error) {
	raw, err := json.Marshal(a)
	if err != nil || len(raw) <= partBytes {
		return raw, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pieces == nil {
		l.pieces = map[uint64][][]byte{}
	}
	l.last++
	id := l.last
	l.pieces[id] = slices.Collect(slices.Chunk(raw, partBytes))
	time.AfterFunc(surveyTimeout, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.pieces, id)
	})
	return json.Marshal(answer{Parts: &part{id, len(l.pieces[id])}})
}

func (l *largeAnswers) piece(p part) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	pieces := l.pieces[p.Answer]
	if p.Index < 0 || p.Index >= len(pieces) {
		return nil, fmt.Errorf("part %d of answer %d: %w", p.Index, p.Answer, base.ErrNotFound)
	}
	if p.Index == len(pieces)-1 {
		delete(l.pieces, p.Answer)
	}
	return pieces[p.Index], nil
}

// ask returns a node's whole answer.
func (m *Manager) ask(ctx context.Context, node base.NodeID, q request) (answer, error) {
	a, err := m.fetch(ctx, node, q)
	if err == nil && a.Parts != nil {
		var pieces []request
		for i := range a.Parts.Index {
			pieces = append(pieces, request{Part: &part{a.Parts.Answer, i}})
		}
		a, err = m.fetch(ctx, node, pieces...)
	}
	if err != nil {
		return answer{}, fmt.Errorf("asking node %s: %w", node, err)
	}
	return a, nil
}

// fetch decodes what the replies to some requests make together.
func (m *Manager) fetch(ctx context.Context, node base.NodeID, requests ...request) (a answer, err error) {
	var whole []byte
	for _, q := range requests {
		raw, err := json.Marshal(q)
		if err == nil {
			raw, err = m.host.Call(ctx, node, Method, raw)
		}
		if err != nil {
			return a, err
		}
		whole = append(whole, raw...)
	}
	err = json.Unmarshal(whole, &a)
	return a, err
}
