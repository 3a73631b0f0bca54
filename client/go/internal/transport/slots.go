// Limits the concurrent writes of a connection, without letting those that wait for a near cache hold up the others.

package transport

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"
)

const (
	// A small write that takes longer is probably waiting for the lease of a dead client, which costs the node little.
	waitingWriteDelay    = 25 * time.Millisecond
	maxWaitingWriteBytes = 4 << 10
	maxWaitingWrites     = 1024
)

// acquireWrite admits a write. The caller must call release when it has ended.
func acquireWrite(
	ctx context.Context, deadline time.Time, c *connection, request proto.Message,
) (release func(), failure *Failure) {
	if failure := c.acquire(ctx, deadline, c.writes); failure != nil {
		return nil, failure
	}
	// Batch streams need the rest of the connection.
	if c.batcher.legacy.Load() || proto.Size(request) > maxWaitingWriteBytes {
		return func() { c.release(c.writes) }, nil
	}
	held := make(chan chan struct{}, 1)
	timer := time.AfterFunc(waitingWriteDelay, func() {
		select {
		case c.waitingWrites <- struct{}{}:
			<-c.writes
			held <- c.waitingWrites
		default:
			held <- c.writes
		}
	})
	return func() {
		if timer.Stop() {
			c.release(c.writes)
		} else {
			c.release(<-held)
		}
	}, nil
}
