package procs

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// Cluster is a set of node processes on loopback. Set Dir and the binaries, then
// call Grow and Init. Call Kill at the end.
type Cluster struct {
	// Dir is an existing directory for the nodes' data directories and logs.
	Dir                       string
	NodeBinary, KeelctlBinary string
	// Flags and Env apply to every node, from its next start.
	Flags, Env []string
	// Hidden applies Node.Hide to the nodes that are added.
	Hidden bool
	// Nodes are named n1, n2 and so on.
	Nodes []*Node
}

// Add prepares one more node, with flags of its own. It does not start it.
func (c *Cluster) Add(flags ...string) (*Node, error) {
	id := fmt.Sprint("n", len(c.Nodes)+1)
	n := &Node{ID: id, Dir: filepath.Join(c.Dir, id), Log: filepath.Join(c.Dir, id+".log"), Flags: flags, cluster: c}
	if err := n.NewPorts(); err != nil {
		return nil, err
	}
	if c.Hidden {
		if _, err := n.Hide(); err != nil {
			return nil, err
		}
	}
	c.Nodes = append(c.Nodes, n)
	return n, nil
}

// Grow adds and starts count empty nodes, with extra flags for this start only.
// They find the others by gossip but are not members yet.
func (c *Cluster) Grow(ctx context.Context, count int, flags ...string) error {
	for range count {
		if _, err := c.Add(); err != nil {
			return err
		}
	}
	for _, n := range c.Nodes[len(c.Nodes)-count:] {
		if err := n.Start(ctx, flags...); err != nil {
			return err
		}
	}
	return nil
}

// Init runs `keelctl cluster init` for all nodes and waits until they are healthy.
func (c *Cluster) Init(ctx context.Context, flags ...string) error {
	if _, err := c.Ctl(ctx, append([]string{"cluster", "init", "--nodes", c.Members(), "--wait", "5m", "--quiet"}, flags...)...); err != nil {
		return err
	}
	return c.WaitHealthy(ctx)
}

// WaitHealthy waits up to five minutes until the cluster is healthy.
func (c *Cluster) WaitHealthy(ctx context.Context) error {
	out, err := c.Ctl(ctx, "cluster", "status", "--exit-when-healthy", "--wait", "5m", "--quiet")
	if err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}

// Ctl runs keelctl against all nodes and returns its standard output. An error
// includes its standard error and wraps the exec.ExitError.
func (c *Cluster) Ctl(ctx context.Context, args ...string) ([]byte, error) {
	return c.CtlAt(ctx, c.Endpoints(), args...)
}

// CtlAt is Ctl against the given endpoints.
func (c *Cluster) CtlAt(ctx context.Context, endpoints []string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, c.KeelctlBinary, append([]string{"--endpoints", strings.Join(endpoints, ",")}, args...)...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := Run(cmd); err != nil {
		return stdout.Bytes(), fmt.Errorf("keelctl %v: %w: %s", args, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return stdout.Bytes(), nil
}

// Endpoints returns the gRPC addresses of all nodes.
func (c *Cluster) Endpoints() []string { return c.collect(func(n *Node) string { return n.GRPC }) }

// Members returns all nodes as the value of keelctl's --nodes.
func (c *Cluster) Members() string { return strings.Join(c.collect((*Node).Member), ",") }

// Kill kills all nodes. Their files stay.
func (c *Cluster) Kill() {
	for _, n := range c.Nodes {
		n.Kill()
	}
}

func (c *Cluster) collect(field func(*Node) string) (all []string) {
	for _, n := range c.Nodes {
		all = append(all, field(n))
	}
	return all
}
