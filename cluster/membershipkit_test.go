package cluster_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// members is a kit that changes the cluster's nodes through the node via.
type members struct {
	*kit
	via int
}

func nodeChange(kind string, i int) cluster.RescaleRequest {
	req := cluster.RescaleRequest{Kind: kind, Node: testcluster.ID(i)}
	if kind == meta.OperationAdd {
		req.RaftAddr = testcluster.Addr(i)
	}
	return req
}

func (m *members) noError(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *members) begin(req cluster.RescaleRequest) (id uint64) {
	m.t.Helper()
	req.Token = rand.Text()
	m.Eventually(req.Kind+" starts", func() error {
		plan, err := m.Node(m.via).Rescale(m.ctx(), req)
		if err == nil {
			id = plan.Operation
		}
		return err
	})
	return id
}

func (m *members) awaitOperation(id uint64, phase, detail string) {
	m.t.Helper()
	m.Eventually("the operation is in the phase "+phase, func() error {
		all, err := m.Node(m.via).Operations(m.ctx())
		if err == nil && (all[id-1].Phase != phase || !strings.Contains(all[id-1].Error, detail)) {
			err = fmt.Errorf("%+v", all[id-1])
		}
		return err
	})
}

func (m *members) change(kind string, i int) {
	m.t.Helper()
	m.awaitOperation(m.begin(nodeChange(kind, i)), meta.PhaseDone, "")
}

// refuses tries a request as a dry run and for real. Elections may come first.
func (m *members) refuses(req cluster.RescaleRequest, text string) {
	m.t.Helper()
	for _, req.DryRun = range []bool{true, false} {
		m.kit.refuses(text, func() error {
			_, err := m.Node(m.via).Rescale(m.ctx(), req)
			return err
		})
	}
}

// awaitStatus waits for a problem with that text, or for none if it is empty.
func (m *members) awaitStatus(text string) {
	m.t.Helper()
	m.Eventually("the problems are: "+text, func() error {
		st, err := m.Node(m.via).Status(m.ctx())
		if err != nil {
			return err
		}
		if got := strings.Join(st.Problems, "; "); !strings.Contains(got, text) || text == "" && got != "" {
			return errors.New(got)
		}
		return nil
	})
}

func (m *members) awaitRemoved(i int) {
	m.t.Helper()
	m.Eventually("the node knows that it was removed", func() error {
		if ready, why := m.Node(i).Ready(); ready || !strings.Contains(why, "was removed") {
			return fmt.Errorf("ready %v: %s", ready, why)
		}
		return nil
	})
	if _, err := m.Node(i).Topology(m.ctx(), 0); !errors.Is(err, base.ErrShuttingDown) {
		m.t.Fatalf("a removed node answers with %v", err)
	}
}

func (m *members) emptyDisk(i int) {
	m.t.Helper()
	m.Wipe(i)
	m.Start(i)
}

// groupsOn starts with the system group.
func (m *members) groupsOn(i int) []cluster.GroupStatus {
	st, err := m.Node(i).NodeStatus(m.ctx())
	m.noError(err)
	return st.Groups
}

func (m *members) wantSum(want int64) {
	m.t.Helper()
	if got := m.sum("k"); got != want {
		m.t.Fatalf("the sum is %d, not %d", got, want)
	}
}
