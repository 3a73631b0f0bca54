// A TCP load balancer, like the address of a Kubernetes Service.

//go:build linux

package integration

import (
	"io"
	"net"
	"sync/atomic"
)

type balancer struct {
	address string
	// The node of the latest connection, and the number of connections so far.
	current     atomic.Pointer[node]
	connections atomic.Int64
	// Connections up to this number lose their responses.
	mutedUpTo atomic.Int64
}

func startBalancer(c *cluster) *balancer {
	listener := call(net.Listen("tcp", "127.0.0.1:0")).succeeds(c.t)
	c.t.Cleanup(func() { listener.Close() })
	b := &balancer{address: listener.Addr().String()}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go b.forward(c, client, b.connections.Add(1))
		}
	}()
	return b
}

func (b *balancer) forward(c *cluster, client net.Conn, number int64) {
	defer client.Close()
	n := c.nodes[int(number)%len(c.nodes)]
	server, err := net.Dial("tcp", n.ip+":"+c.port)
	if err != nil {
		return
	}
	b.current.Store(n)
	go func() {
		io.Copy(server, client)
		server.Close()
	}()
	buffer := make([]byte, 32<<10)
	for {
		length, err := server.Read(buffer)
		if err != nil {
			return
		}
		if number > b.mutedUpTo.Load() {
			client.Write(buffer[:length])
		}
	}
}

// dropResponses affects the connections that are open now.
func (b *balancer) dropResponses() {
	b.mutedUpTo.Store(b.connections.Load())
}
