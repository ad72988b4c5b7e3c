package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
)

// readingCommands are the last words of the commands that only look at a cluster. Any other may change it.
var readingCommands = strings.Fields("contains due entries explain export get hash is-empty keys list memory " +
	"partitions resume-points scan show status values verify watch")

func onlyReads(cmd *cobra.Command) bool { return slices.Contains(readingCommands, cmd.Name()) }

// requireOneCluster refuses a command that may change something if its endpoints answer for different
// clusters, and warns any other. An endpoint that does not answer or has no cluster counts for none.
func (a *app) requireOneCluster(ctx context.Context) error {
	if a.running == nil || a.running.Name() == cobra.ShellCompRequestCmd || len(a.endpoints) < 2 {
		return nil
	}
	clusters := a.clustersOfEndpoints(ctx)
	if len(clusters) < 2 {
		return nil
	}
	var parts []string
	for _, id := range slices.Sorted(maps.Keys(clusters)) {
		slices.Sort(clusters[id])
		parts = append(parts, fmt.Sprintf("cluster %s at %s", id, strings.Join(clusters[id], ", ")))
	}
	text := fmt.Sprintf("they belong to different clusters (%s); list the nodes of one in --endpoints or "+
		"KEELSTATE_ENDPOINTS", strings.Join(parts, "; "))
	if onlyReads(a.running) {
		a.prose("warning: any of the endpoints may answer, and %s", text)
		return nil
	}
	return keel.NewError(keel.ErrIdentity, keel.OutcomeNotApplied, "endpoints", text)
}

// clustersOfEndpoints asks all endpoints at once, and returns those that answer by their cluster's id.
// It leaves most of the command's time to the command.
func (a *app) clustersOfEndpoints(ctx context.Context) map[string][]string {
	wait := a.asideFor()
	if deadline, has := ctx.Deadline(); has {
		wait = min(wait, time.Until(deadline)/4)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	type answer struct {
		endpoint string
		topology *keelstatepb.Topology
	}
	answers, unknown := make(chan answer), map[string]bool{}
	for _, endpoint := range a.endpoints {
		endpoint = strings.TrimSpace(endpoint)
		unknown[endpoint] = true
		go func() { answers <- answer{endpoint, a.topologyAt(ctx, endpoint)} }()
	}
	clusters := map[string][]string{}
	var grace *time.Timer
	for range a.endpoints {
		got := <-answers
		delete(unknown, got.endpoint)
		if id := got.topology.GetClusterId(); id != "" {
			clusters[id] = append(clusters[id], got.endpoint)
		}
		for _, n := range got.topology.GetNodes() {
			delete(unknown, n.GetGrpcAddress())
		}
		// The rest are addresses of members, and a member that hangs must not slow every command.
		// They still get some time, because another cluster may have taken an address over.
		if len(unknown) == 0 && grace == nil {
			grace = time.AfterFunc(a.asideFor()/8, cancel)
		}
	}
	grace.Stop()
	return clusters
}

// topologyAt asks one endpoint once. It returns nil if that fails; the command itself reports why.
func (a *app) topologyAt(ctx context.Context, endpoint string) (t *keelstatepb.Topology) {
	c, err := keel.Open(ctx, []string{endpoint}, keel.WithCertsDir(a.certsDir))
	if err != nil {
		return nil
	}
	defer func() { _ = c.Close(ctx) }() // it has no session to end
	_ = c.Call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		t, _ = keelstatepb.NewClusterClient(conn).GetTopology(ctx, &keelstatepb.GetTopologyRequest{})
		return nil
	})
	return t
}
