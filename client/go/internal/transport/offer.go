// Caches a result that was read before a node asked for it. See "Earlier views" in docs/design/caller-loads.md.

package transport

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/near"
	"groupcache.example/client/go/internal/wire"
)

const (
	// No node accepts an older view.
	maxViewAgeMillis = 60_000
	// An offer may wait for other callers' loads that time out. With the default timeout, this many take a minute.
	maxOfferReads = 12
)

// An offer is the getter of a result that exists already.
type offer struct {
	result *cachepb.GetterResult
	// When the read of the source began.
	began   near.Instant
	created time.Time
}

// Offer caches a result if its key is missing, and the owner confirms that nothing has invalidated it since began. If
// another caller is loading the key, it waits for that load.
func (t *Transport) Offer(group, key string, result *cachepb.GetterResult, began near.Instant) {
	ctx := context.Background()
	options := ReadOptions{Group: group, Getter: &offer{result: result, began: began, created: time.Now()}}
	for range maxOfferReads {
		if !began.IsWithin(maxViewAgeMillis) {
			return
		}
		// Not shared with this client's other Gets, whose getter would then be asked instead.
		failure := t.get(ctx, deadlineOf(ctx, t.pool.config.ReadTimeout), &options, options.route(key), key, new(wire.Result))
		if failure == nil || failure.Code != codes.DeadlineExceeded {
			return
		}
	}
}

// Start implements Getter.
func (o *offer) Start(_ context.Context, _ []string, maxViewAgeMillis uint64, report func([]*cachepb.GetterResult)) {
	result := shallowCopy(o.result)
	if result.TtlMs != nil {
		result.TtlMs = new(*result.TtlMs - min(*result.TtlMs, uint64(time.Since(o.created).Milliseconds())))
	}
	if !o.began.IsWithin(maxViewAgeMillis) {
		result = Declined()
	}
	go report([]*cachepb.GetterResult{result})
}
