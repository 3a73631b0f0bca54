// Package groupcache is the Go client of a groupcache cluster.
//
// Create one [Client] for the cluster, and a [Group] for each of its groups that you use:
//
//	client, err := groupcache.New(groupcache.Config{Address: os.Getenv("GROUPCACHE_ADDRESS")})
//	...
//	users := groupcache.NewGroup(client, "users", groupcache.JSON[User]())
//	user, err := users.Get(ctx, "ada")
//
// With [Group.GetOrLoad], your own function loads a missing value, once for all processes. With [Group.WithNearCache],
// frequently read values stay in this process.
//
// The client sends each call to the owner of its key, batches concurrent calls, and fails over to another node.
// Invalidation is strongly consistent: a Get that starts after a Remove or Set has succeeded, in any process, does not
// return the old value.
//
// Package groupcachetest has a fake cluster for unit tests, and package mailgun has the API of mailgun/groupcache.
package groupcache

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"groupcache.example/client/go/internal/near"
	"groupcache.example/client/go/internal/transport"
)

// Config configures a [Client]. Only Address is required.
type Config struct {
	// Address is "host:port", or several of those separated by commas. The port defaults to 8080, and the prefix
	// "https://" enables TLS. The client connects to every IP address of each host, and follows changes, so on
	// Kubernetes use the headless Service. The address of a load balancer also works, with an extra hop.
	Address string

	// Zone is the zone of this process, as the nodes name it. Groups with a copy in each zone are then read in this
	// one. The default is the environment variable GROUPCACHE_ZONE.
	Zone string

	// TLS enables TLS. The server name defaults to the host in Address.
	TLS *tls.Config

	// Token is the bearer token. Without it and TokenFile, the client uses the environment variable GROUPCACHE_TOKEN.
	Token string
	// TokenFile is a file with the bearer token, instead of Token. A change takes effect within a few seconds.
	TokenFile string

	// ReadTimeout limits a read, including its retry, if its context has no deadline. The default is 5 s.
	ReadTimeout time.Duration
	// WriteTimeout does the same for other calls. The default is 10 s, because they can take 8 s while a node is down.
	WriteTimeout time.Duration

	// DisableTracing stops the client from sending the OpenTelemetry span context of a call. Calls in a sampled span
	// are not batched, so consider it if you sample most requests.
	DisableTracing bool

	// DisableRepeatedRemovals stops the client from repeating removals that have failed: see [Group.Remove].
	DisableRepeatedRemovals bool

	// Logger gets a warning when a name stops resolving or an address cannot be connected. It also gets the stack of a
	// getter that panics, and warnings about the values of getters, a zone without nodes and lost removals. By default
	// all but those about connections are logged, to [slog.Default].
	Logger *slog.Logger

	// LookupHost returns the IP addresses of a host. The default is that of [net.DefaultResolver].
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// DialContext opens a connection to one of them. The default is that of [net.Dialer].
	DialContext func(ctx context.Context, network, address string) (net.Conn, error)

	_ struct{} // Fields may be added.
}

// Client holds the connections to one cluster. It is safe for concurrent use, and batches best if it is shared.
type Client struct {
	transport  *transport.Transport
	logger     *slog.Logger
	nearCaches *nearCaches
	repairs    *repairs
	// A *transport.DirectLoads for each directScope.
	directLoads *sync.Map
	// Each warning that has been logged.
	warnings *sync.Map
	// By group: the size of a large value that it has kept.
	fittingBytes *sync.Map
}

// New returns a client, which connects in the background. It fails only if the configuration is invalid, so an
// application can start while the cache is down. Use [Client.Ready] to check the connection.
func New(config Config) (*Client, error) {
	if config.LookupHost == nil {
		config.LookupHost = net.DefaultResolver.LookupHost
	}
	if config.DialContext == nil {
		config.DialContext = new(net.Dialer).DialContext
	}
	t, err := transport.New(transport.Config{
		Address:        config.Address,
		Zone:           strings.TrimSpace(cmp.Or(config.Zone, os.Getenv("GROUPCACHE_ZONE"))),
		TLS:            config.TLS.Clone(),
		Token:          config.Token,
		TokenFile:      config.TokenFile,
		ReadTimeout:    cmp.Or(config.ReadTimeout, 5*time.Second),
		WriteTimeout:   cmp.Or(config.WriteTimeout, 10*time.Second),
		DisableTracing: config.DisableTracing,
		Logger:         cmp.Or(config.Logger, slog.New(slog.DiscardHandler)),
		GetterLogger:   cmp.Or(config.Logger, slog.Default()),
		LookupHost:     config.LookupHost,
		DialContext:    config.DialContext,

		DisableRepeatedRemovals: config.DisableRepeatedRemovals,
	})
	if err != nil {
		return nil, fmt.Errorf("groupcache: %w", err)
	}
	return &Client{
		transport:    t,
		logger:       cmp.Or(config.Logger, slog.Default()),
		nearCaches:   &nearCaches{byGroup: make(map[string]*near.Cache)},
		repairs:      &repairs{running: make(map[repairKey]bool)},
		directLoads:  new(sync.Map),
		warnings:     new(sync.Map),
		fittingBytes: new(sync.Map),
	}, nil
}

// Ready waits until a member of the cluster is connected and has accepted the token. At the context's deadline, or
// without one after the read timeout, it returns the reason why none is.
func (c *Client) Ready(ctx context.Context) error {
	return errorOf(c.transport.Ready(ctx))
}

// Close closes the connections. Calls in progress and later calls fail with [ErrClosed], and getters are canceled.
// Before that, it makes a last attempt at the removals that have failed, for at most the write timeout, and logs those
// that are lost. It also waits up to a second to give back the leases of near caches.
func (c *Client) Close() error {
	c.transport.Close()
	return nil
}

// Stats returns the client's counters. [Group.Stats] has those of calls.
func (c *Client) Stats() ClientStats {
	return ClientStats{
		Connections:     c.transport.Connections(),
		Batches:         c.transport.Batches(),
		Retries:         c.transport.Retries(),
		PendingRemovals: c.transport.PendingRemovals(),
		LostRemovals:    c.transport.LostRemovals(),
	}
}

type warning struct {
	group   string
	message string
}

func (c *Client) warnOnce(group, message string, cause error) {
	if _, logged := c.warnings.LoadOrStore(warning{group, message}, true); !logged {
		c.logger.Warn(message, "group", group, "cause", cause)
	}
}
