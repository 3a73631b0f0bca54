// Unary calls to a server that refuses them.

package transport

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/stats"

	"groupcache.example/client/go/internal/cachepb"
)

// refuseAll resets each stream of a connection as soon as its headers arrive, like a node without room.
func refuseAll(socket net.Conn) error {
	defer socket.Close()
	if _, err := io.CopyN(io.Discard, socket, int64(len(http2.ClientPreface))); err != nil {
		return err
	}
	framer := http2.NewFramer(socket, socket)
	if err := framer.WriteSettings(); err != nil {
		return err
	}
	for {
		frame, err := framer.ReadFrame()
		if _, ok := frame.(*http2.HeadersFrame); ok {
			err = framer.WriteRSTStream(frame.Header().StreamID, http2.ErrCodeRefusedStream)
		}
		if err != nil {
			return err
		}
	}
}

// retryDelay holds gRPC's own retry of a call back after its headers, so that the refusal comes before the request.
type retryDelay struct {
	delay    time.Duration
	attempts atomic.Int32
}

func (d *retryDelay) HandleRPC(_ context.Context, event stats.RPCStats) {
	if _, ok := event.(*stats.OutHeader); ok && d.attempts.Add(1) > 1 {
		time.Sleep(d.delay)
	}
}

func (*retryDelay) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (*retryDelay) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (*retryDelay) HandleConn(context.Context, stats.ConnStats)                       {}

func dialRefusingServer(t *testing.T, delay time.Duration) *grpc.ClientConn {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		if socket, err := listener.Accept(); err == nil {
			_ = refuseAll(socket) // It ends with an error when the test closes the channel.
		}
	}()
	channel, err := grpc.NewClient(listener.Addr().String(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStatsHandler(&retryDelay{delay: delay}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { channel.Close() })
	return channel
}

func TestARefusedWriteIsKnownNotToHaveApplied(t *testing.T) {
	for _, test := range []struct {
		delay     time.Duration
		hasExtras bool
	}{{0, false}, {0, true}, {50 * time.Millisecond, false}, {50 * time.Millisecond, true}} {
		channel := dialRefusingServer(t, test.delay)
		p := newPool(Config{}, nil, nil)
		t.Cleanup(p.close)
		c := &connection{pool: p, ctx: t.Context(), retired: make(chan struct{})}
		c.writeSlots = newWriteSlots(channel, nil)
		if test.hasExtras {
			c.writeSlots.channels = append(c.writeSlots.channels, &writeChannel{ClientConn: channel})
		}

		deadline := time.Now().Add(time.Minute)
		failure := c.invoke(t.Context(), deadline, channel, "Set", new(cachepb.SetRequest), new(cachepb.SetResponse))

		// If its own writes fill the node, a client waits for them. Otherwise it tries another node.
		waits := failure == tooManyWrites && !c.isRetired()
		if failure.MayHaveApplied() || waits != test.hasExtras {
			t.Errorf("%+v: got %+v, and retired is %v", test, failure, c.isRetired())
		}
	}
}
