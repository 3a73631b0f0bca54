// Package channel connects to the cache with the recommended settings.
package channel

import (
	"context"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
)

// Open returns a connection to all nodes that the address resolves to.
func Open(address string) (*grpc.ClientConn, error) {
	// The service config sets deadlines, load balancing and retries.
	config, err := os.ReadFile("generated/service-config.json")
	if err != nil {
		return nil, err
	}
	// Pings detect a node that hangs. The library allows no interval below 10 s.
	pings := keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 2 * time.Second, PermitWithoutStream: true}
	return grpc.NewClient(address,
		grpc.WithDefaultServiceConfig(string(config)),
		grpc.WithKeepaliveParams(pings),
		grpc.WithPerRPCCredentials(bearerToken(strings.TrimSpace(os.Getenv("GROUPCACHE_TOKEN")))),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
}

// bearerToken is sent with each call, unless it is empty.
type bearerToken string

func (t bearerToken) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if t == "" {
		return nil, nil
	}
	return map[string]string{"authorization": "Bearer " + string(t)}, nil
}

func (bearerToken) RequireTransportSecurity() bool { return false }
