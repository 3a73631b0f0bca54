// What the clients of all protocols have in common.

package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

type protocol string

const (
	httpPooled     protocol = "http"
	httpConnect    protocol = "http-connect"
	redisPooled    protocol = "redis"
	redisPipelined protocol = "redis-pipelined"
	httpAndRedis   protocol = "http+redis"
	unaryGRPC      protocol = "grpc"
	goSession      protocol = "go"
	redisServer    protocol = "redis-server"
)

var protocols = []protocol{
	httpPooled, httpConnect, redisPooled, redisPipelined, httpAndRedis, unaryGRPC, goSession, redisServer,
}

// closedLoopCallers is per node. On shared connections, a call gets cheaper until the batches are full.
func (p protocol) closedLoopCallers() int {
	switch p {
	case redisPipelined, goSession:
		return 512
	case unaryGRPC:
		return 128
	default:
		return 64
	}
}

type operation int

const (
	get operation = iota
	remove
)

type request struct {
	operation operation
	key       string
	// server is an index. The Go client ignores it, and routes by key.
	server   int
	deadline time.Time
}

// outcome is one of the constants, or the server's name for an error.
type outcome string

const (
	succeeded    outcome = "ok"
	timedOut     outcome = "timeout"
	disconnected outcome = "disconnected"
	poolFull     outcome = "pool-full"
	wrongValue   outcome = "WRONG-VALUE"
)

func outcomeOf(networkError error) outcome {
	if err, ok := errors.AsType[net.Error](networkError); ok && err.Timeout() {
		return timedOut
	}
	return disconnected
}

// client calls one group. It is safe for concurrent use.
type client interface {
	call(request) outcome
	close()
}

// mixedClient gives each call to one of several clients.
type mixedClient []client

func (m mixedClient) call(r request) outcome {
	return m[rand.IntN(len(m))].call(r)
}

func (m mixedClient) close() {
	for _, c := range m {
		c.close()
	}
}

const (
	setupTimeout          = 10 * time.Second
	setupCallersPerServer = 16
)

// callEach makes one call for each key. That fills a group, or opens the connections of a pool.
func callEach(c client, op operation, keys []string, servers int) error {
	callers := setupCallersPerServer * servers
	failures := make(chan error, callers)
	var running sync.WaitGroup
	for caller := range callers {
		running.Go(func() {
			for i := caller; i < len(keys); i += callers {
				r := request{operation: op, key: keys[i], server: i % servers, deadline: time.Now().Add(setupTimeout)}
				if got := c.call(r); got != succeeded {
					failures <- fmt.Errorf("key %s: %s", r.key, got)
					return
				}
			}
		})
	}
	running.Wait()
	close(failures)
	return <-failures
}
