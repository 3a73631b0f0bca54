// Package testlink has a network link between a client and its nodes that a test can cut.
package testlink

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
)

// Link opens connections with Dial, except while it is cut.
type Link struct {
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Silent makes a cut drop all packets. Otherwise it closes connections and refuses new ones.
	Silent bool

	mu          sync.Mutex
	isCut       bool
	connections []*connection
}

// DialContext is for the client's configuration.
func (l *Link) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := l.connect(ctx, network, address)
	if err != nil && l.Silent {
		<-ctx.Done()
	}
	return c, err
}

func (l *Link) connect(ctx context.Context, network, address string) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isCut {
		return nil, errors.New("the link is cut")
	}
	socket, err := l.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	c := &connection{Conn: socket}
	l.connections = append(l.connections, c)
	return c, nil
}

// Cut breaks the open connections for good.
func (l *Link) Cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isCut = true
	for _, c := range l.connections {
		if l.Silent {
			c.isMuted.Store(true)
		} else {
			c.Close()
		}
	}
	l.connections = nil
}

// Restore allows new connections.
func (l *Link) Restore() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isCut = false
}

type connection struct {
	net.Conn
	isMuted atomic.Bool
}

func (c *connection) Read(buffer []byte) (int, error) {
	for {
		length, err := c.Conn.Read(buffer)
		if err != nil || !c.isMuted.Load() {
			return length, err
		}
	}
}

func (c *connection) Write(data []byte) (int, error) {
	if c.isMuted.Load() {
		return len(data), nil
	}
	return c.Conn.Write(data)
}
