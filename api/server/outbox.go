package server

import (
	"context"
	"runtime"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
)

// outbox is the server's codec. It keeps an answer charged to its connection
// until gRPC frees the encoded bytes. Neither the return of Send nor the end of a
// call says that: both only queue the message.
type outbox struct {
	encoding.CodecV2
	charges sync.Map // message -> *charge, until the message is encoded
}

// charge is what one message holds of its connection's answers. It poses as the
// pool of the message's buffer to learn when that is freed.
type charge struct {
	mem.NopBufferPool
	conn    *connection
	of      holder
	bytes   int
	encoded mem.BufferSlice
	dropped runtime.Cleanup
}

func (c *charge) Put(data *[]byte) {
	c.dropped.Stop()
	runtime.KeepAlive(data) // or the cleanup could run as well
	c.encoded.Free()
	c.release()
}

func (c *charge) release() {
	c.of.add(-c.bytes)
	c.conn.messageDone()
}

func (o *outbox) Marshal(m any) (mem.BufferSlice, error) {
	encoded, err := o.CodecV2.Marshal(m)
	if err != nil || len(encoded) != 1 || mem.IsBelowBufferPoolingThreshold(encoded.Len()) {
		return encoded, err // gRPC does not free small buffers
	}
	v, charged := o.charges.LoadAndDelete(m)
	if !charged {
		return encoded, nil
	}
	c, data := v.(*charge), encoded[0].ReadOnlyData()
	c.encoded = encoded
	// gRPC drops a message without freeing it if its call is canceled just as the
	// message is queued. The garbage collector then releases the charge.
	c.dropped = runtime.AddCleanup(&data, (*charge).release, c)
	return mem.BufferSlice{mem.NewBuffer(&data, c)}, nil
}

// track passes bytes that one of c's holders has on to m. Call done when gRPC has
// had its chance to encode m.
func (o *outbox) track(c *connection, of holder, m any, bytes int) (done func()) {
	c.unsent.Add(1)
	held := &charge{conn: c, of: of, bytes: bytes}
	if mem.IsBelowBufferPoolingThreshold(bytes) {
		return held.release
	}
	if _, shared := o.charges.LoadOrStore(m, held); shared {
		return held.release
	}
	return func() {
		if o.charges.CompareAndDelete(m, held) {
			held.release()
		}
	}
}

// send sends a message for which the caller holds bytes of c.answers or c.feeds.
func (c *connection) send(stream grpc.ServerStream, of holder, m any, bytes int) error {
	defer c.s.outbox.track(c, of, m, bytes)()
	return stream.SendMsg(m)
}

// reply is send for the message that a unary handler is about to return.
func (c *connection) reply(ctx context.Context, of holder, m any, bytes int) {
	if mem.IsBelowBufferPoolingThreshold(bytes) {
		of.add(-bytes)
		return
	}
	context.AfterFunc(ctx, c.s.outbox.track(c, of, m, bytes))
}
