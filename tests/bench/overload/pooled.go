// A client that uses one connection per call in progress and closes it at a timeout, like net/http, go-redis and Jedis.

package main

import (
	"crypto/tls"
	"sync"
)

type pooledClient struct {
	addresses []string
	tls       *tls.Config
	codec     codec

	mutex sync.Mutex
	// idle has a stack for each server.
	idle [][]*connection
}

func newPooledClient(addresses []string, config *tls.Config, codec codec) *pooledClient {
	return &pooledClient{addresses: addresses, tls: config, codec: codec, idle: make([][]*connection, len(addresses))}
}

func (p *pooledClient) call(r request) outcome {
	// Those libraries also skip connections that the server has closed while they were idle.
	for c := p.takeIdle(r.server); c != nil; c = p.takeIdle(r.server) {
		if got := p.callOn(c, r); got != disconnected {
			return got
		}
	}
	c, err := dial(p.addresses[r.server], p.tls, r.deadline)
	if err != nil {
		return outcomeOf(err)
	}
	return p.callOn(c, r)
}

// callOn closes the connection, or returns it to the pool.
func (p *pooledClient) callOn(c *connection, r request) outcome {
	got, err := p.exchange(c, r)
	if err != nil {
		c.Close()
		return outcomeOf(err)
	}
	if got.last {
		c.Close()
		return got.outcome
	}
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.idle[r.server] = append(p.idle[r.server], c)
	return got.outcome
}

func (p *pooledClient) exchange(c *connection, r request) (reply, error) {
	if err := c.SetDeadline(r.deadline); err != nil {
		return reply{}, err
	}
	if _, err := c.Write(p.codec.encode(r)); err != nil {
		return reply{}, err
	}
	return p.codec.decode(c.reader, r)
}

func (p *pooledClient) takeIdle(server int) *connection {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	idle := p.idle[server]
	if len(idle) == 0 {
		return nil
	}
	p.idle[server] = idle[:len(idle)-1]
	return idle[len(idle)-1]
}

func (p *pooledClient) close() {
	for server := range p.addresses {
		for c := p.takeIdle(server); c != nil; c = p.takeIdle(server) {
			c.Close()
		}
	}
}
