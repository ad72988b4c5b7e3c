package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/keelstate/keelstate/tests/procs"
)

const (
	valkeyProgram = "valkey-server"
	valkeyRemedy  = "install it, for example with `micromamba create -y -p DIR -c conda-forge valkey-server`, and add DIR/bin to PATH"
	// replicaTimeout is how long WAIT waits before the write counts as failed.
	replicaTimeout = 10 * time.Second
)

// startValkey starts a primary and two replicas. It promises less than the other systems:
// nothing elects a new primary, and a read does not confirm that the primary still is one.
func startValkey(ctx context.Context, s *system) error {
	addrs, err := procs.FreeAddrs(nodes)
	if err != nil {
		return err
	}
	clients := make([]*redis.Client, nodes)
	for i, addr := range addrs {
		if err := s.spawnValkey(ctx, filepath.Join(s.dir, fmt.Sprint("n", i)), addr, addrs[0]); err != nil {
			return err
		}
		// WAIT blocks its connection, so each client needs its own. A retry would hide a failure.
		clients[i] = redis.NewClient(&redis.Options{Addr: addr, PoolSize: mostClients(), MaxRetries: -1, ReadTimeout: 2 * replicaTimeout})
		s.cleanups = append(s.cleanups, func() { _ = clients[i].Close() }) // the cluster is discarded next
	}
	s.calls = valkeyCalls(clients[0])
	return untilReady(ctx, func(ctx context.Context) error {
		// After its first synchronization a replica may rewrite its log, and does not sync writes meanwhile.
		for _, replica := range clients[1:] {
			if err := expectInfo(ctx, replica, "master_link_status:up", "aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0"); err != nil {
				return err
			}
		}
		return replicated(ctx, clients[0], nodes-1, "SET", key(0), value)
	})
}

func (s *system) spawnValkey(ctx context.Context, dir, addr, primary string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	args := []string{"--bind", host, "--port", port, "--dir", dir, "--appendonly", "yes", "--appendfsync", "always", "--save", "", "--repl-diskless-sync-delay", "0"}
	if addr != primary {
		if host, port, err = net.SplitHostPort(primary); err != nil {
			return err
		}
		args = append(args, "--replicaof", host, port)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return s.spawn(ctx, valkeyProgram, addr, args...)
}

func expectInfo(ctx context.Context, c *redis.Client, lines ...string) error {
	info, err := c.Info(ctx).Result()
	if err != nil {
		return err
	}
	for _, line := range lines {
		if !strings.Contains(info, line) {
			return fmt.Errorf("%s does not report %s", c.Options().Addr, line)
		}
	}
	return nil
}

func valkeyCalls(primary *redis.Client) map[string]call {
	return map[string]call{
		write: func(ctx context.Context, n int) error { return replicated(ctx, primary, 1, "SET", key(n), value) },
		batch: func(ctx context.Context, n int) error {
			command := append(make([]any, 0, 1+2*batchSize), "MSET")
			for i := range batchSize {
				command = append(command, key(n+i), value)
			}
			return replicated(ctx, primary, 1, command...)
		},
		read: func(ctx context.Context, n int) error {
			err := primary.Get(ctx, key(n)).Err()
			if errors.Is(err, redis.Nil) {
				return errAbsent
			}
			return err
		},
	}
}

// replicated sends a write and WAIT in one pipeline, because WAIT covers only the writes of
// its own connection. A timeout is no error to WAIT: it just returns a smaller count.
func replicated(ctx context.Context, primary *redis.Client, replicas int, command ...any) error {
	pipe := primary.Pipeline()
	pipe.Do(ctx, command...)
	wait := pipe.Do(ctx, "WAIT", replicas, replicaTimeout.Milliseconds())
	if _, err := pipe.Exec(ctx); err != nil {
		return err
	}
	got, err := wait.Int()
	if err == nil && got < replicas {
		return fmt.Errorf("%d replicas acknowledged the write within %v, want %d", got, replicaTimeout, replicas)
	}
	return err
}
