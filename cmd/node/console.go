package main

import (
	"context"
	"net/http"

	"github.com/keelstate/keelstate/internal/console"
)

// console serves the web console, also while the node is starting or stopping.
func (o *observer) console(nodeID string) http.Handler {
	return console.Handler(func(ctx context.Context) *console.Overview {
		if n := o.node.Load(); n != nil {
			return n.Overview(ctx)
		}
		_, why := o.isReady()
		return console.NoCluster(nodeID, why)
	})
}
