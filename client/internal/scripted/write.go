package scripted

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelstate/keelstate/api/apierr"
	pb "github.com/keelstate/keelstate/api/keelstatepb"
)

// Deed is what a node does with one write. The zero value loses it, and keeps the stream.
type Deed struct {
	Refuse error // answer this and apply nothing
	Apply  bool  // apply, whatever the answer
	Reply  bool  // answer
	Twice  bool  // answer twice
	Cut    bool  // break the stream afterwards
	Status error // with this status; nil is unavailable
	// Delay holds up the write and its stream until it is closed. Late holds up only the answer.
	Delay, Late chan struct{}
}

// Normal is what a healthy node does.
var Normal = Deed{Apply: true, Reply: true}

// ErrCut is how a broken connection looks to a client.
var ErrCut = status.Error(codes.Unavailable, "cut by the test")

// CutLocked breaks all streams of writes.
func (c *Cluster) CutLocked() {
	close(c.cut)
	c.cut = make(chan struct{})
}

func await(ctx context.Context, gate chan struct{}) bool {
	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// perform carries out the script for a write. The result is nil if there is to be no answer.
func (n *Node) perform(ctx context.Context, q *pb.WriteRequest, apply func() *pb.WriteResult) (*pb.WriteResult, Deed) {
	c, d := n.cluster, Normal
	c.Lock()
	script := c.Script
	c.Writes, c.Reached = append(c.Writes, q), append(c.Reached, n.index)
	c.checkLocked(q)
	c.Unlock()
	if script != nil {
		d = script(n.index, q)
	}
	if !await(ctx, d.Delay) {
		return nil, Deed{Cut: true}
	}
	c.Lock()
	defer c.Unlock()
	if d.Refuse != nil {
		return c.resultLocked(q, d.Refuse), d
	}
	if d.Apply {
		if result := apply(); d.Reply {
			return result, d
		}
	}
	return nil, d
}

// WriteStream implements the State service.
func (n *Node) WriteStream(s grpc.BidiStreamingServer[pb.WriteBatch, pb.WriteResults]) error {
	n.cluster.Lock()
	cut := n.cluster.cut
	n.cluster.Unlock()
	ended := make(chan error, 1)
	var sending sync.Mutex
	over := false // guarded by sending: nothing may be sent once the handler has returned
	defer func() {
		sending.Lock()
		defer sending.Unlock()
		over = true
	}()
	go func() {
		ended <- n.receiveWrites(s, func(results ...*pb.WriteResult) {
			sending.Lock()
			defer sending.Unlock()
			if !over {
				_ = s.Send(&pb.WriteResults{Results: results}) // Recv reports a broken stream
			}
		})
	}()
	select {
	case err := <-ended:
		return err
	case <-cut:
		return ErrCut
	}
}

func (n *Node) receiveWrites(s pb.State_WriteStreamServer, send func(...*pb.WriteResult)) error {
	for {
		batch, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		for _, q := range batch.GetRequests() {
			if q.GetRoute() {
				n.cluster.With(func() { n.cluster.violatedLocked("Q2: a write in a stream has route") })
			}
			result, d := n.perform(s.Context(), q, func() *pb.WriteResult { return n.applyLocked(q) })
			switch {
			case result == nil:
			case d.Late != nil:
				go func() {
					if await(s.Context(), d.Late) {
						send(result)
					}
				}()
			case d.Twice:
				send(result, result)
			default:
				send(result)
			}
			if d.Cut && d.Status != nil {
				return refusal(d.Status)
			} else if d.Cut {
				return ErrCut
			}
		}
	}
}

// Write implements the State service.
func (n *Node) Write(ctx context.Context, q *pb.WriteRequest) (*pb.WriteResult, error) {
	return n.writeOnce(ctx, q, func() *pb.WriteResult { return n.applyLocked(q) })
}

func (n *Node) writeOnce(ctx context.Context, q *pb.WriteRequest, do func() *pb.WriteResult) (*pb.WriteResult, error) {
	result, d := n.perform(ctx, q, do)
	if result == nil && !d.Cut {
		<-ctx.Done()
	}
	switch {
	case result == nil || !await(ctx, d.Late):
		return nil, ErrCut
	case result.Error != nil:
		return nil, apierr.StatusOfDetail(result.Error).Err()
	}
	return result, nil
}
