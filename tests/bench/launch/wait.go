// Waits for servers.

package launch

import (
	"context"
	"fmt"
	"net"
	"time"
)

// A new cluster needs over a minute to allow direct writes.
const waitTimeout = 2 * time.Minute

// WaitFor repeats check until it succeeds, for up to two minutes.
func WaitFor(ctx context.Context, what string, check func() error) error {
	deadline := time.Now().Add(waitTimeout)
	for {
		err := check()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("waiting for %s: %w", what, err)
		}
		if err := Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

// Sleep returns the cause if ctx ends first.
func Sleep(ctx context.Context, duration time.Duration) error {
	select {
	case <-time.After(duration):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// AwaitListener waits until a server accepts connections.
func AwaitListener(address string) error {
	return WaitFor(context.Background(), address, func() error {
		connection, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return connection.Close()
	})
}
