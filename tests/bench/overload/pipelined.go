// A client that pipelines calls on shared connections and keeps them at a timeout, like Lettuce and ioredis.

package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"math/rand/v2"
	"time"

	"groupcache.dev/benchmarks/launch"
)

const (
	// sharedConnections is per server, also for gRPC.
	sharedConnections = 4
	// maxPipelined includes calls that have timed out. It is so high that the socket buffers usually fill first.
	maxPipelined   = 1 << 17
	reconnectDelay = 50 * time.Millisecond
)

type pipelinedCall struct {
	request request
	done    chan outcome
}

type pipelinedClient struct {
	tls   *tls.Config
	codec codec
	// unsent has a queue for each connection, ordered by server.
	unsent []chan *pipelinedCall
	cancel context.CancelFunc
}

func newPipelinedClient(addresses []string, config *tls.Config, codec codec) *pipelinedClient {
	ctx, cancel := context.WithCancel(context.Background())
	p := &pipelinedClient{tls: config, codec: codec, cancel: cancel}
	for _, address := range addresses {
		for range sharedConnections {
			unsent := make(chan *pipelinedCall, 1024)
			p.unsent = append(p.unsent, unsent)
			go p.keepConnected(ctx, address, unsent)
		}
	}
	return p
}

func (p *pipelinedClient) call(r request) outcome {
	timer := time.NewTimer(time.Until(r.deadline))
	defer timer.Stop()
	call := &pipelinedCall{request: r, done: make(chan outcome, 1)}
	select {
	case p.unsent[r.server*sharedConnections+rand.IntN(sharedConnections)] <- call:
	case <-timer.C:
		return timedOut
	}
	select {
	case got := <-call.done:
		return got
	case <-timer.C:
		return timedOut
	}
}

func (p *pipelinedClient) keepConnected(ctx context.Context, address string, unsent <-chan *pipelinedCall) {
	for launch.Sleep(ctx, reconnectDelay) == nil {
		c, err := dial(address, p.tls, time.Time{})
		if err != nil {
			continue
		}
		connected, disconnect := context.WithCancel(ctx)
		context.AfterFunc(connected, func() { c.Close() })
		sent := make(chan *pipelinedCall, maxPipelined)
		go p.receive(c, sent, disconnect)
		p.send(connected, c, unsent, sent)
		disconnect()
		close(sent)
	}
}

func (p *pipelinedClient) send(ctx context.Context, c *connection, unsent <-chan *pipelinedCall, sent chan<- *pipelinedCall) {
	writer := bufio.NewWriter(c)
	for {
		select {
		case <-ctx.Done():
			return
		case call := <-unsent:
			if time.Now().Before(call.request.deadline) {
				sent <- call
				// Flush reports the error.
				_, _ = writer.Write(p.codec.encode(call.request))
			}
		}
		if len(unsent) == 0 && writer.Flush() != nil {
			return
		}
	}
}

func (p *pipelinedClient) receive(c *connection, sent <-chan *pipelinedCall, disconnect func()) {
	reader := bufio.NewReaderSize(c, 64<<10)
	for call := range sent {
		got, err := p.codec.decode(reader, call.request)
		if err != nil {
			disconnect()
			got.outcome = disconnected
		}
		call.done <- got.outcome
	}
}

func (p *pipelinedClient) close() {
	p.cancel()
}
