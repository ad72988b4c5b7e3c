package overview

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/keelstate/keelstate/internal/base"
)

// The calls between nodes that an overview makes (docs/formats/node-calls.md).
const (
	MethodActivity = uint8(25)
	MethodUsage    = uint8(26)
)

// callTimeout bounds each round of calls.
const callTimeout = 1500 * time.Millisecond

// Caller calls other nodes, and its own.
type Caller interface {
	Call(ctx context.Context, node base.NodeID, method uint8, request []byte) ([]byte, error)
}

// CallEach sends each node its request in parallel, and passes the answers to take one at a time.
func CallEach[Q, A any](
	ctx context.Context, c Caller, method uint8, requests map[base.NodeID]Q, take func(base.NodeID, A, error),
) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node, q := range requests {
		wg.Go(func() {
			var answer A
			raw, err := json.Marshal(q)
			if err == nil {
				raw, err = c.Call(ctx, node, method, raw)
			}
			if err == nil {
				err = json.Unmarshal(raw, &answer)
			}
			mu.Lock()
			defer mu.Unlock()
			take(node, answer, err)
		})
	}
	wg.Wait()
}
