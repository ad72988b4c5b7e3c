package main

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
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
			for _, route := range routes {
				from, to, _ := strings.Cut(route, "=")
				relays.Go(func() error { return relay(ctx, "127.0.0.1:"+from, "127.0.0.1:"+to, roundTrip/2) })
			}
			return relays.Wait()
		}}
	cmd.Flags().DurationVar(&roundTrip, "round-trip", 20*time.Millisecond, "the delay of both ways together")
	return cmd
}

func relay(ctx context.Context, from, to string, oneWay time.Duration) error {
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
			go delay(in, out, oneWay)
			go delay(out, in, oneWay)
		}
	}
}

// delay copies what it reads after a pause, and closes to at the end.
func delay(from, to net.Conn, pause time.Duration) {
	type packet struct {
		bytes []byte
		due   time.Time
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
			wire <- packet{bytes.Clone(buffer[:n]), time.Now().Add(pause)}
		}
	}()
	for p := range wire {
		<-time.After(time.Until(p.due))
		if _, err := to.Write(p.bytes); err != nil {
			_ = from.Close()
		}
	}
	_ = to.Close()
}
