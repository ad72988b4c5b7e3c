package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
)

func relayCommand() *cobra.Command {
	var roundTrip time.Duration
	cmd := &cobra.Command{Use: "relay FROM_PORT=TO_PORT...", Args: cobra.MinimumNArgs(1),
		Short: "Pass connections on loopback on with a delay, until interrupted",
		RunE: func(cmd *cobra.Command, routes []string) error {
			relays, ctx := errgroup.WithContext(cmd.Context())
			oneWay := &delayer{pause: roundTrip / 2}
			defer oneWay.report()
			for _, route := range routes {
				from, to, _ := strings.Cut(route, "=")
				relays.Go(func() error { return relay(ctx, "127.0.0.1:"+from, "127.0.0.1:"+to, oneWay) })
			}
			return relays.Wait()
		}}
	cmd.Flags().DurationVar(&roundTrip, "round-trip", 20*time.Millisecond, "the delay of both ways together")
	return cmd
}

func relay(ctx context.Context, from, to string, oneWay *delayer) error {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", from)
	if err != nil {
		return fmt.Errorf("relaying %s: %w", from, err)
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	for {
		in, err := listener.Accept()
		if ctx.Err() != nil {
			return nil
		} else if err != nil {
			return fmt.Errorf("relaying %s: %w", from, err)
		}
		if out, err := new(net.Dialer).DialContext(ctx, "tcp", to); err != nil {
			_ = in.Close()
		} else {
			go oneWay.copy(in, out)
			go oneWay.copy(out, in)
		}
	}
}

// delayer holds packets for a pause on average. Timers are up to a millisecond late, and more on a busy machine, so
// it sets them earlier by as much.
type delayer struct {
	pause time.Duration
	// These are in nanoseconds.
	early, held atomic.Int64
	packets     atomic.Int64
}

func (d *delayer) hold(arrived time.Time) {
	<-time.After(d.pause - time.Duration(d.early.Load()) - time.Since(arrived))
	held := time.Since(arrived)
	d.early.Store(max(0, min(d.early.Load()+int64(held-d.pause)/256, int64(d.pause/4))))
	d.held.Add(int64(held))
	d.packets.Add(1)
}

func (d *delayer) report() {
	log.Printf("the relay's mean round trip was %v", 2*time.Duration(d.held.Load()/max(1, d.packets.Load())))
}

// copy passes on what it reads, and closes to at the end.
func (d *delayer) copy(from, to net.Conn) {
	type packet struct {
		bytes   []byte
		arrived time.Time
	}
	wire := make(chan packet, 4096)
	go func() {
		defer close(wire)
		buffer := make([]byte, 64<<10)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			wire <- packet{bytes.Clone(buffer[:n]), time.Now()}
		}
	}()
	for p := range wire {
		d.hold(p.arrived)
		if _, err := to.Write(p.bytes); err != nil {
			_ = from.Close()
		}
	}
	_ = to.Close()
}
