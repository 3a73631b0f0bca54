// Package groupcachetest has a fake cluster for the unit tests of applications.
//
// The code under test gets a real [groupcache.Client], which talks to the fake in memory. The fake needs no port, and
// works in a [testing/synctest] bubble, where TTLs pass without waiting.
//
// It behaves like one node with the default limits. It has no eviction, TTL jitter, negative caching, stale values, load
// timeout or tokens. All of its read-through groups lend values to near caches. It cancels a getter whose caller has left,
// as with `abandonedLoads: Cancel`.
package groupcachetest

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/internal/cachepb"
)

const (
	connectionBufferBytes = 256 << 10
	// Far above the limit for values, so that an oversized one gets the error of a node.
	maxRequestBytes = 1 << 30
)

// Group defines a group of the fake.
type Group struct {
	Name string
	// TTL is the default and the maximum TTL of values. With 0 there is none.
	TTL time.Duration
	// Loader makes this a read-through group; without it or CallerLoads, it is a key-value group. It returns
	// [groupcache.ErrNotFound] for a key that does not exist. Its context ends when the fake is closed.
	Loader func(ctx context.Context, key string) (Value, error)
	// CallerLoads, instead of Loader, is `loader: Caller`: the getters of [groupcache.Group.GetOrLoad] load the values.
	CallerLoads bool

	_ struct{} // Fields may be added.
}

// Value is the result of a loader.
type Value struct {
	Data []byte
	// TTL shortens the group's TTL, unless it is 0.
	TTL         time.Duration
	Tags        []string
	ContentType string

	_ struct{} // Fields may be added.
}

// Fake is a cluster in memory. It is safe for concurrent use.
type Fake struct {
	service   *service
	server    *grpc.Server
	client    *groupcache.Client
	stopLoads context.CancelFunc
}

// New starts a fake with these groups. Without any, it has a group with CallerLoads for every name. Close it at the end
// of the test.
func New(groups ...Group) *Fake {
	ctx, stopLoads := context.WithCancel(context.Background())
	service := &service{loadCtx: ctx, hasAllGroups: len(groups) == 0}
	for _, group := range groups {
		if group.CallerLoads && group.Loader != nil {
			panic("groupcachetest: the group " + group.Name + " has both Loader and CallerLoads")
		}
		service.groups.Store(group.Name, newStore(ctx, group))
	}
	listener := bufconn.Listen(connectionBufferBytes)
	server := grpc.NewServer(grpc.MaxRecvMsgSize(maxRequestBytes))
	server.RegisterService(service.description(), nil)
	server.RegisterService(service.sessionDescription(), nil)
	go server.Serve(listener)
	client, err := groupcache.New(groupcache.Config{
		Address: "127.0.0.1",
		// The environment must not affect a test.
		Zone:        "fake",
		Token:       "fake",
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return listener.DialContext(ctx) },
	})
	if err != nil {
		panic(err) // The configuration is constant.
	}
	return &Fake{service: service, server: server, client: client, stopLoads: stopLoads}
}

// Client returns the client of the fake.
func (f *Fake) Client() *groupcache.Client {
	return f.client
}

// SetUnavailable starts or ends an outage, in which the calls of all groups fail with [groupcache.ErrUnavailable].
// The client repeats the removals that have failed within 2 s of its end.
func (f *Fake) SetUnavailable(unavailable bool) {
	f.service.unavailable.Store(unavailable)
	if unavailable {
		// In a real outage, the leases of near caches expire.
		for name := range f.service.groups.Range {
			f.service.invalidate(&cachepb.FlushRequest{Group: name.(string)})
		}
	}
}

// Close stops the fake and closes its client.
func (f *Fake) Close() {
	f.client.Close()
	f.stopLoads()
	f.server.Stop()
}
