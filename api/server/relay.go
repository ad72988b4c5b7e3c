package server

import (
	"context"
	"fmt"
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/net/relay"
)

// tunneller is what a Backend also implements to relay clients to other members.
type tunneller interface {
	Identity() cluster.Identity
	RoutingView(ctx context.Context, latest bool) (*meta.View, error)
	Tunnels() transport.Tunnels
}

var _ tunneller = node{}

// members reaches the other nodes by their Raft ports. Their advertised gRPC addresses may lead nowhere.
type members struct{ tunneller }

func (m members) Self() string { return string(m.Identity().Node) }

func (m members) Dial(ctx context.Context, id string) (net.Conn, error) {
	v, err := m.RoutingView(ctx, false)
	if err != nil {
		return nil, &relay.Refusal{Code: relay.Busy, Text: "the node does not know its cluster yet"}
	}
	if n := v.Node(base.NodeID(id)); n == nil || n.State == meta.NodeRemoved {
		return nil, &relay.Refusal{Code: relay.NoMember, Text: fmt.Sprintf("the cluster has no node %.64s", id)}
	}
	if err := v.RequireVersion(meta.Version5, "a detour through another node"); err != nil {
		return nil, &relay.Refusal{Code: relay.TooOld, Text: asError(err).Hint}
	}
	return m.Tunnels().Open(ctx, base.NodeID(id))
}

func (s *Server) openRelay() error {
	if t, ok := s.backend.(tunneller); ok {
		s.relay = relay.New(members{t}, s.gate, s.logger)
	}
	if s.relay == nil || s.opts.Registerer == nil {
		return nil
	}
	return s.opts.Registerer.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "keelstate_api_relayed_connections",
		Help: "Client connections that this node relays to other nodes.",
	}, func() float64 { return float64(s.relay.Open()) }))
}

// serveRelayed serves the clients that come through other members. gRPC closes the relay when it drains or stops.
func (s *Server) serveRelayed() {
	if s.relay != nil {
		s.backend.(tunneller).Tunnels().Serve(s.relay.Deliver)
		go func() { _ = s.grpc.Serve(listener{s.relay, s}) }() // fails only after a stop
	}
}
