package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	etcd "go.etcd.io/etcd/client/v3"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/tests/procs"
)

const (
	write = "durable write"
	batch = "batch of 100"
	read  = "linearizable read"
	nodes = 3
)

// A call works on the key of that number; a batch on those from it on.
type call func(ctx context.Context, n int) error

type starter func(context.Context, *system) error

// system is a running cluster with its client.
type system struct {
	dir   string
	calls map[string]call
	// counted are the nodes whose costs are reported.
	counted  []*procs.Node
	cleanups []func()
}

var (
	value     = []byte(rand.Text() + rand.Text() + rand.Text() + rand.Text())[:100]
	errAbsent = errors.New("a key that was written is absent")
)

func key(n int) string { return "key-" + strconv.Itoa(n%keyCount) }

func (s *system) close() error {
	for _, f := range slices.Backward(s.cleanups) {
		f()
	}
	return os.RemoveAll(s.dir)
}

// built is where make bench-peers puts the tools of go.mod.
func built(program string) string { return filepath.Join(".bench", "peers", program) }

func (s *system) spawn(ctx context.Context, program, listens string, args ...string) error {
	p, err := procs.StartLogged(exec.Command(program, args...), filepath.Join(s.dir, listens+".log"))
	if err != nil {
		return err
	}
	s.cleanups = append(s.cleanups, p.Kill)
	return p.WaitListening(ctx, listens)
}

// untilReady repeats f while a new cluster has no leader or lacks replicas.
func untilReady(ctx context.Context, f func(context.Context) error) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		err := f(attempt)
		if err != nil {
			<-attempt.Done()
		}
		if cancel(); err == nil || ctx.Err() != nil {
			return err
		}
	}
}

func keelstateWith(shards string) starter {
	return func(ctx context.Context, s *system) error { return startKeelstate(ctx, s, shards) }
}

func startKeelstate(ctx context.Context, s *system, shards string) error {
	c := &procs.Cluster{Dir: s.dir, NodeBinary: "bin/keelstate-node", KeelctlBinary: "bin/keelctl"}
	s.cleanups = append(s.cleanups, c.Kill)
	if err := c.Grow(ctx, nodes); err != nil {
		return err
	}
	if err := c.Init(ctx, "--shards", shards); err != nil {
		return err
	}
	s.counted = c.Nodes
	client, err := keel.Open(ctx, c.Endpoints())
	if err != nil {
		return err
	}
	s.cleanups = append(s.cleanups, func() { _ = client.Close(ctx) }) // the cluster is discarded next
	state, err := keel.DeclareValue(ctx, client.Keyspace("bench", keel.String.Type()), "value", keel.Bytes)
	s.calls = map[string]call{
		write: func(ctx context.Context, n int) error {
			_, err := state.Set(ctx, key(n), value)
			return err
		},
		batch: func(ctx context.Context, n int) error {
			b := client.Batch()
			for i := range batchSize {
				b.Add(state.SetOp(key(n+i), value))
			}
			_, err := b.Commit(ctx)
			return err
		},
		read: func(ctx context.Context, n int) error {
			_, found, err := state.Get(ctx, key(n))
			if err == nil && !found {
				return errAbsent
			}
			return err
		},
	}
	return err
}

func startEtcd(ctx context.Context, s *system) error {
	addrs, err := procs.FreeAddrs(2 * nodes)
	if err != nil {
		return err
	}
	members := fmt.Sprintf("n0=http://%s,n1=http://%s,n2=http://%s", addrs[nodes], addrs[nodes+1], addrs[nodes+2])
	for i := range nodes {
		name, clients, peers := fmt.Sprint("n", i), "http://"+addrs[i], "http://"+addrs[nodes+i]
		err := s.spawn(ctx, built("server"), addrs[i], "--name", name, "--data-dir", filepath.Join(s.dir, name), "--initial-cluster", members, "--log-level", "error",
			"--listen-client-urls", clients, "--advertise-client-urls", clients, "--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers)
		if err != nil {
			return err
		}
	}
	client, err := etcd.New(etcd.Config{Endpoints: addrs[:nodes]})
	if err != nil {
		return err
	}
	s.cleanups = append(s.cleanups, func() { _ = client.Close() }) // the cluster is discarded next
	s.calls = etcdCalls(client)
	return untilReady(ctx, func(ctx context.Context) error {
		for _, addr := range addrs[:nodes] {
			if st, err := client.Status(ctx, addr); err == nil && st.Leader == st.Header.MemberId {
				client.SetEndpoints(addr)
				return nil
			}
		}
		return errors.New("no node leads")
	})
}

func etcdCalls(client *etcd.Client) map[string]call {
	text := string(value)
	return map[string]call{
		write: func(ctx context.Context, n int) error {
			_, err := client.Put(ctx, key(n), text)
			return err
		},
		batch: func(ctx context.Context, n int) error {
			ops := make([]etcd.Op, batchSize)
			for i := range ops {
				ops[i] = etcd.OpPut(key(n+i), text)
			}
			_, err := client.Txn(ctx).Then(ops...).Commit()
			return err
		},
		read: func(ctx context.Context, n int) error {
			got, err := client.Get(ctx, key(n))
			if err == nil && len(got.Kvs) == 0 {
				return errAbsent
			}
			return err
		},
	}
}

// startNATS offers only writes: its key-value store has no batch and no linearizable read.
func startNATS(ctx context.Context, s *system) error {
	addrs, err := procs.FreeAddrs(2 * nodes)
	if err != nil {
		return err
	}
	for i := range nodes {
		dir := filepath.Join(s.dir, fmt.Sprint("n", i))
		config := fmt.Sprintf("server_name: %q\nlisten: %q\njetstream {store_dir: %q, sync_interval: always}\ncluster {name: bench, listen: %q, routes: [\"nats://%s\"]}\n",
			strconv.Itoa(i), addrs[i], dir, addrs[nodes+i], strings.Join(addrs[nodes:], `", "nats://`))
		if err := os.WriteFile(dir+".conf", []byte(config), 0o600); err != nil {
			return err
		}
		if err := s.spawn(ctx, built("nats-server"), addrs[i], "-c", dir+".conf"); err != nil {
			return err
		}
	}
	at := 0
	return untilReady(ctx, func(ctx context.Context) error {
		kv, leader, err := s.openBucket(ctx, addrs[at])
		if err != nil {
			return err
		}
		if leader != at {
			at = leader
			return errors.New("not connected to the leader")
		}
		s.calls = map[string]call{write: func(ctx context.Context, n int) error {
			_, err := kv.Put(ctx, key(n), value)
			return err
		}}
		return nil
	})
}

func (s *system) openBucket(ctx context.Context, addr string) (kv jetstream.KeyValue, leader int, err error) {
	conn, err := nats.Connect(addr)
	if err != nil {
		return nil, 0, err
	}
	s.cleanups = append(s.cleanups, conn.Close)
	js, err := jetstream.New(conn)
	if err != nil {
		return nil, 0, err
	}
	if kv, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "bench", Replicas: nodes}); err != nil {
		return nil, 0, err
	}
	stream, err := js.Stream(ctx, "KV_bench")
	if err != nil {
		return nil, 0, err
	}
	leader, err = strconv.Atoi(stream.CachedInfo().Cluster.Leader)
	return kv, leader, err
}
