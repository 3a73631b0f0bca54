// Starts and fills the system under test: three nodes, or one redis-server.

package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"strings"
	"time"

	"groupcache.dev/benchmarks/launch"
)

const nodeCount = 3

// maxKeys nearly fill a group. With more, loads of evicted keys would hide those that an overload causes.
const maxKeys = 9000

const configuration = `
resources: { limits: { memory: 256Mi } }
loaders: [{ name: source, http: { url: "%s/{key}" } }]
groups:
  - { name: flood, loaderName: source, maxBytes: 4Mi, maxValueBytes: 16Ki, ttlSeconds: 3600 }
  - { name: quiet, loaderName: source, maxBytes: 4Mi, maxValueBytes: 16Ki, ttlSeconds: 3600 }
`

const (
	floodGroup = "flood"
	quietGroup = "quiet"
)

type system struct {
	options *options
	// directory has the configuration and the certificate.
	directory string
	tls       *tls.Config
	servers   *servers
	source    *source
	// keys has the cached keys of each group.
	keys map[string][]string

	data  []string
	redis []string
	admin []string
}

// clientHost returns the host on which servers listen for callers.
func (s *system) clientHost() string {
	if s.options.latency > 0 {
		return deviceHost
	}
	return launch.Loopback
}

func (s *system) startNodes(ctx context.Context) error {
	config := fmt.Sprintf(configuration, s.source.server.URL)
	nodes, err := launch.PrepareNodes(nodeCount, s.clientHost(), s.directory, config)
	if err != nil {
		return err
	}
	s.data = dialAddresses(nodes.Data)
	s.redis = dialAddresses(nodes.Redis)
	s.admin = nodes.Admin
	for i := range nodeCount {
		flags := nodes.Flags(i, launch.Static)
		if s.tls != nil {
			flags = append(flags, "--data-tls-dir="+s.directory)
		}
		if s.clientHost() != launch.Loopback {
			flags = append(flags, "--allow-anonymous")
		}
		if err := s.servers.start(s.options.node, append(flags, s.options.nodeFlags...)...); err != nil {
			return err
		}
	}
	if _, err := scrapeWhenLeased(ctx, s.admin); err != nil {
		return err
	}
	return s.servers.withoutQuota(func() error { return launch.WaitFor(ctx, "all keys to be cached", s.readAll) })
}

// readAll fails unless all keys were cached already.
func (s *system) readAll() error {
	for group, keys := range s.keys {
		c, err := newGoClient(s.data, s.tls, group)
		if err != nil {
			return err
		}
		err = callEach(c, get, keys, nodeCount)
		c.close()
		if err != nil {
			return err
		}
	}
	if loads := s.source.takeLoads(); loads > 0 {
		return fmt.Errorf("%d keys were loaded", loads)
	}
	return nil
}

func (s *system) startRedisServer(ctx context.Context) error {
	listeners, err := launch.FreeAddresses(s.clientHost(), 1)
	if err != nil {
		return err
	}
	s.redis = dialAddresses(listeners)
	host, port, _ := strings.Cut(listeners[0], ":")
	flags := []string{"--bind", host, "--protected-mode", "no", "--save", "", "--dir", s.directory}
	if s.tls == nil {
		flags = append(flags, "--port", port)
	} else {
		flags = append(flags, "--port", "0", "--tls-port", port, "--tls-auth-clients", "no",
			"--tls-cert-file", certificateFile, "--tls-key-file", keyFile)
	}
	if err := s.servers.start("redis-server", flags...); err != nil {
		return err
	}
	return s.servers.withoutQuota(func() error { return launch.WaitFor(ctx, "all keys to be set", s.setAll) })
}

func (s *system) setAll() error {
	c, err := dial(s.redis[0], s.tls, time.Now().Add(setupTimeout))
	if err != nil {
		return err
	}
	defer c.Close()
	command := []string{"MSET"}
	for group, keys := range s.keys {
		for _, key := range keys {
			command = append(command, group+":"+key, string(valueOf(key)))
		}
	}
	if _, err := c.Write(appendCommand(nil, command...)); err != nil {
		return err
	}
	line, err := c.reader.ReadString('\n')
	if err == nil && line != "+OK\r\n" {
		return fmt.Errorf("MSET returned %q", line)
	}
	return err
}

func (s *system) newClient(p protocol, group string) (client, error) {
	http := httpCodec{group: group, sendDeadline: s.options.sendDeadline, closes: p == httpConnect}
	redis := redisCodec{group: group}
	switch p {
	case httpPooled, httpConnect:
		return newPooledClient(s.data, s.tls, http), nil
	case httpAndRedis:
		return mixedClient{newPooledClient(s.data, s.tls, http), newPooledClient(s.redis, s.tls, redis)}, nil
	case redisPooled, redisServer:
		return newPooledClient(s.redis, s.tls, redis), nil
	case redisPipelined:
		return newPipelinedClient(s.redis, s.tls, redis), nil
	case unaryGRPC:
		return newGRPCClient(s.data, s.tls, group)
	default:
		return newGoClient(s.data, s.tls, group)
	}
}
