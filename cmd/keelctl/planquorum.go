package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

// outage is what a plan says about the shards that cannot take part in it.
type outage struct {
	// shards have no quorum. It is nil if that is not known.
	shards  []uint64
	warning string
}

// findOutage asks for the status under a time limit of its own, since the plan may have used up the command's.
func (a *app) findOutage(ctx context.Context) outage {
	ctx, cancel := context.WithTimeout(ctx, statusWait+a.asideFor())
	defer cancel()
	var status *keelstatepb.StatusResponse
	err := a.call(ctx, true, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		status, err = keelstatepb.NewAdminClient(conn).Status(ctx, &keelstatepb.StatusRequest{})
		return err
	})
	if err != nil {
		return outage{warning: "it is not known whether every shard has a quorum: " + err.Error()}
	}
	o := outage{shards: shardsWithoutQuorum(status)}
	if len(o.shards) > 0 {
		names := make([]string, len(o.shards))
		for i, id := range o.shards {
			names[i] = strconv.FormatUint(id, 10)
		}
		o.warning = fmt.Sprintf("these shards have no quorum, and nothing is done in them until they have one: %s; "+
			"keelctl cluster status names their nodes and the remedy", strings.Join(names, ", "))
	}
	return o
}

// shardsWithoutQuorum counts the voters that answer and are not damaged. Leaders do not tell: one that has
// lost its followers still leads for a moment, and an election is no outage.
func shardsWithoutQuorum(status *keelstatepb.StatusResponse) []uint64 {
	type replica struct {
		node  string
		shard uint64
	}
	unreachable, damaged := map[string]bool{}, map[replica]bool{}
	for _, n := range status.GetUnreachable() {
		unreachable[n.GetId()] = true
	}
	for _, n := range status.GetNodes() {
		for _, g := range n.GetGroups() {
			damaged[replica{n.GetNode().GetId(), g.GetGroup()}] = g.GetDamage() != ""
		}
	}
	out := []uint64{}
	for _, s := range status.GetTopology().GetShards() {
		margin := 0
		for _, r := range s.GetReplicas() {
			switch {
			case !r.GetVoter():
			case unreachable[r.GetNode()] || damaged[replica{r.GetNode(), s.GetId()}]:
				margin--
			default:
				margin++
			}
		}
		if margin <= 0 {
			out = append(out, s.GetId())
		}
	}
	return out
}

// warnOfOutage names the shards without a quorum on stderr, and returns them as a field of a plan.
func (a *app) warnOfOutage(ctx context.Context) field {
	o := a.findOutage(ctx)
	if o.warning != "" {
		a.prose("warning: %s", o.warning)
	}
	if o.shards == nil {
		return field{Name: "noQuorum"}
	}
	return field{Name: "noQuorum", Value: o.shards, Wide: len(o.shards) == 0}
}
