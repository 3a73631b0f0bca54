// Throttles retries, so that they do not double the load on a failing cluster.

package transport

import "sync/atomic"

const maxRetryTokens = 100

// retryThrottle is gRPC's retryThrottling: a failure takes a token, a success returns one, and retries are allowed while
// more than half of them remain.
type retryThrottle struct {
	taken atomic.Int32
}

func (t *retryThrottle) recordSuccess() {
	if taken := t.taken.Load(); taken > 0 {
		t.taken.CompareAndSwap(taken, taken-1)
	}
}

// recordFailure reports whether the call may be retried.
func (t *retryThrottle) recordFailure() bool {
	return t.taken.Load() < maxRetryTokens && t.taken.Add(1) < maxRetryTokens/2
}
