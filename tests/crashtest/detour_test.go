package crashtest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/tests/procs"
)

// hiddenCluster has TLS, and can be reached only by a port that is forwarded to n1. Only n1's certificate is
// valid for that port's host.
type hiddenCluster struct {
	*nodes
	ca string
}

func newHiddenCluster(t *testing.T) hiddenCluster {
	c := hiddenCluster{placeNodes(t, "node", "mem"), t.TempDir()}
	for _, line := range []string{"init", "node n1 --hosts localhost,127.0.0.1", "node n2 --hosts 127.0.0.1",
		"node n3 --hosts 127.0.0.1", "client root --admin", "client viewer --read k"} {
		c.run("certs " + line + " --certs-dir " + c.ca)
	}
	for i, n := range c.n {
		n.Flags = []string{"--certs-dir", filepath.Join(c.ca, n.ID)}
		_, err := n.Hide()
		noError(t, err)
		c.start(i)
	}
	t.Setenv("KEELSTATE_CERTS_DIR", filepath.Join(c.ca, "root"))
	c.found(1)
	port, err := procs.Forward("127.0.0.1:0", c.n[0].GRPC)
	noError(t, err)
	t.Cleanup(port.Close)
	c.endpoints = []string{strings.Replace(port.Addr, "127.0.0.1", "localhost", 1)}
	c.leadFromN2()
	return c
}

func (c hiddenCluster) run(line string) {
	c.t.Helper()
	_, err := c.ctl(strings.Fields(line + " --timeout 100s")...)
	noError(c.t, err)
}

func (c hiddenCluster) leadFromN2() {
	eventually(c.t, "n2 leads", func() error {
		_, err := c.ctl("shard", "transfer", "1", "--to", "n2")
		return err
	})
}

func (c hiddenCluster) as(name string) keel.Option {
	return keel.WithCertsDir(filepath.Join(c.ca, name))
}

func TestKillOfALeaderBehindOneForwardedPort(t *testing.T) {
	c := newHiddenCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	c.checkKeelctl()
	c.checkTrust(ctx)

	space := c.client(c.as("root")).Keyspace("k", keel.String.Type())
	log, err := keel.DeclareList(ctx, space.WithFeed(keel.Feed{}), "log", keel.Int64)
	noError(t, err)
	owned, err := keel.DeclareJob(ctx, space, "job")
	noError(t, err)
	owner, err := owned.AcquireShare(ctx, 0, 1)
	noError(t, err)
	const keys, perStep = 8, 50
	var want []int64
	fed := make(chan map[any][]int64, 1)
	go func() { fed <- follow(ctx, log, 3*perStep*keys) }()

	job := startFlights(c.nodes, current)
	for _, fault := range []func(){
		func() { c.run("shard split 1") },
		func() { c.leadFromN2(); c.kill(1) },
		func() { c.start(1); c.kill(0); c.start(0) }, // the node that relays
	} {
		var open []*keel.Pending
		job.during(func() {
			for i := range perStep {
				b, offset := owner.Batch(), len(want)
				for key := range keys {
					b.Record("p", uint64(offset), log.AddOp(fmt.Sprint(key), int64(offset)))
				}
				if open, want = append(open, b.Start(ctx)), append(want, int64(offset)); i == perStep/2 {
					fault()
				}
			}
		})
		for _, p := range open {
			_, err := p.Wait(ctx)
			noError(t, err)
		}
	}
	job.finish()

	scanned, changes := map[any][]int64{}, <-fed
	for item, err := range log.Scan(ctx, keel.ScanOptions{}) {
		noError(t, err)
		scanned[item.Key] = append(scanned[item.Key], item.Value.(int64))
	}
	for key := range keys {
		if k := fmt.Sprint(key); !slices.Equal(scanned[k], want) || !slices.Equal(changes[k], want) {
			t.Errorf("key %s: the scan has %v, and the feed %v", k, scanned[k], changes)
		}
	}
}

// follow returns the first elements that a feed reports, by key. An error ends it, and is a key itself.
func follow(ctx context.Context, log *keel.List[int64], count int) map[any][]int64 {
	lists := map[any][]int64{}
	for page, err := range log.Watch(ctx, keel.WatchOptions{Start: keel.FromOldest}) {
		if err != nil {
			return map[any][]int64{err: nil}
		}
		for _, change := range page.Changes {
			lists[change.Key] = append(lists[change.Key], change.Value)
		}
		if count -= len(page.Changes); count <= 0 {
			break
		}
	}
	return lists
}

func (c hiddenCluster) checkKeelctl() {
	c.run("state declare k v --kind value")
	out, err := exec.Command(c.fleet.KeelctlBinary, "--endpoints", c.endpoints[0], "--timeout", "100s",
		"value", "set", "k", "v", "tea", "--key", "a").CombinedOutput()
	if err != nil || strings.Count(string(out), "taking a detour through "+c.endpoints[0]) != 1 {
		c.t.Errorf("keelctl: %v: %s", err, out)
	}
}

// checkTrust requires that TLS and roles hold between a client and the leader, whoever is in between.
func (c hiddenCluster) checkTrust(ctx context.Context) {
	t, dir := c.t, filepath.Join(c.ca, "viewer")
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"))
	noError(t, err)
	ca, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	noError(t, err)
	own := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	own.RootCAs.AppendCertsFromPEM(ca)

	var v *keel.Value[string]
	for _, security := range []keel.Option{
		keel.WithTransportSecurity(grpc.WithTransportCredentials(credentials.NewTLS(own))), c.as("viewer"),
	} {
		viewer := c.client(security)
		v, err = keel.OpenValue(ctx, viewer.Keyspace("k", keel.String.Type()), "v", keel.String)
		noError(t, err)
		if got, _, err := v.Get(ctx, "a"); got != "tea" {
			t.Errorf("read %q, %v", got, err)
		}
		_, err = viewer.Batch().WithoutSession().Add(v.SetOp("a", "x")).Commit(ctx)
		if !errors.Is(err, keel.ErrPermission) || !strings.Contains(err.Error(), `"viewer"`) {
			t.Errorf("a reader's write: %v", err)
		}
	}
	noError(t, os.WriteFile(filepath.Join(dir, "revoked.txt"), []byte("keelstate-revoked 1\nname n2\n"), 0o600))
	eventually(t, "the open detour to a revoked leader is refused", func() error {
		c.leadFromN2()
		soon, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if _, _, err := v.Get(soon, "a"); err == nil || !strings.Contains(err.Error(), "revoked") {
			return errors.Join(errors.New("the read does not name the revocation"), err)
		}
		return nil
	})
	balancer, err := procs.Forward("127.0.0.1:0", c.n[1].GRPC, c.n[0].GRPC)
	noError(t, err)
	defer balancer.Close()
	_, err = c.fleet.CtlAt(ctx, []string{balancer.Addr}, "state", "list", "--certs-dir", dir, "--timeout", "100s")
	noError(t, err) // although its first connection leads to the revoked node
}
