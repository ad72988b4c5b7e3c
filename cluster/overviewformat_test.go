package cluster

import (
	"context"

	"github.com/keelstate/keelstate/internal/base"
)

// RefuseOverviewCalls makes the node answer as a release without a console does.
func (n *Node) RefuseOverviewCalls() {
	for _, method := range []uint8{methodActivity, methodUsage} {
		n.transport.Handle(method, func(context.Context, base.NodeID, []byte) ([]byte, error) { return nil, base.ErrUnsupported })
	}
}
