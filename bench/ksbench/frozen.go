package main

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"sync/atomic"

	keel "github.com/keelstate/keelstate/client"
)

// frozenReaders look to the nodes like stopped processes: each has its own connections, on which
// nothing moves while a full page from every shard waits for it.
type frozenReaders struct {
	frozen  atomic.Bool
	thawed  chan struct{}
	stop    context.CancelFunc
	running sync.WaitGroup
	clients []*keel.Client
	// pages is the write that gives each of them a full page from every shard.
	pages *keel.Batch
}

type frozenConn struct {
	net.Conn
	of *frozenReaders
}

func (f *frozenReaders) pass() {
	if f.frozen.Load() {
		<-f.thawed
	}
}

func (c frozenConn) Read(p []byte) (int, error) {
	defer c.of.pass()
	return c.Conn.Read(p)
}

func (c frozenConn) Write(p []byte) (int, error) {
	c.of.pass()
	return c.Conn.Write(p)
}

func (f *frozenReaders) dial(ctx context.Context, address string) (net.Conn, error) {
	f.pass()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	return frozenConn{conn, f}, err
}

// readersToFreeze starts readers. They have a feed of their own, so that other readers
// need not take their pages too. Close the result also after an error.
func (o *jobsBench) readersToFreeze(ctx context.Context, readers int) (*frozenReaders, error) {
	f := &frozenReaders{thawed: make(chan struct{})}
	ctx, f.stop = context.WithCancel(ctx)
	state, err := keel.DeclareValue(ctx, o.space.WithFeed(keel.Feed{}), "frozen", keel.Bytes)
	for i := 0; i < readers && err == nil; i++ {
		err = o.startFrozen(ctx, f)
	}
	if err != nil {
		return f, err
	}
	f.pages = o.client.Batch()
	for key := range 4000 {
		f.pages.Add(state.SetOp(strconv.Itoa(key), make([]byte, 1<<10)))
	}
	return f, nil
}

// feed gives the readers their pages, which they take unless they are to freeze.
func (f *frozenReaders) feed(ctx context.Context, freeze bool) error {
	f.frozen.Store(freeze)
	_, err := f.pages.Commit(ctx)
	return err
}

func (o *jobsBench) startFrozen(ctx context.Context, f *frozenReaders) error {
	client, err := o.open(ctx, keel.WithDialer(f.dial))
	if err != nil {
		return err
	}
	f.clients = append(f.clients, client)
	state, err := keel.OpenValue(ctx, client.Keyspace(jobsKeyspace, keel.String.Type()), "frozen", keel.Bytes)
	if err != nil {
		return err
	}
	begun := make(chan error, 1)
	f.running.Go(func() {
		first := true
		for _, err := range state.Watch(ctx, keel.WatchOptions{}) {
			if first {
				begun <- err
				first = false
			}
		}
	})
	return <-begun
}

func (f *frozenReaders) close() (err error) {
	f.stop()
	close(f.thawed)
	f.running.Wait()
	for _, client := range f.clients {
		err = errors.Join(err, closeClient(client))
	}
	return err
}
