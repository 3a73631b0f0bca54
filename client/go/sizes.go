// Finds values of getters that are too large to be cached. A node tells neither its limit nor that it has dropped one.

package groupcache

import (
	"context"
	"fmt"

	"groupcache.example/client/go/internal/cachepb"
)

const (
	// The default of the setting maxValueBytes.
	defaultMaxValueBytes = 1 << 20

	tooLargeMessage = "a large value was not cached, so each read of it runs the getter; " +
		"unless it was removed meanwhile, raise the group's maxValueBytes (1Mi by default, at most 8Mi), or split the value"
)

// checkSize reads a result back if it is larger than any that the group is known to keep.
func (c *Client) checkSize(ctx context.Context, group, key string, result *cachepb.GetterResult) {
	size := len(result.GetValue())
	if size <= defaultMaxValueBytes || !isCacheable(result) {
		return
	}
	if fitting, ok := c.fittingBytes.Load(group); ok && size <= fitting.(int) {
		return
	}
	if _, isLogged := c.warnings.Load(warning{group, tooLargeMessage}); isLogged {
		return
	}
	isCached, failure := c.transport.IsCached(ctx, group, key)
	if isCached {
		c.fittingBytes.Store(group, size)
	} else if failure == nil {
		c.warnOfSize(group, key, size)
	}
}

func (c *Client) warnOfSize(group, key string, size int) {
	c.warnOnce(group, tooLargeMessage, fmt.Errorf("the value of the key %.100q has %d bytes", key, size))
}
