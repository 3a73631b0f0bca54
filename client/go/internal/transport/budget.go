// Limits retries, so that they add little to the load on a failing cluster.

package transport

import "sync/atomic"

const (
	// Retries stop after half as many failures in a row.
	maxFailures = 100

	// The successes that make up for one failure. Failover must go on while one of two nodes is not ready.
	failoverCost = 1
	busyCost     = 10
)

// retryBudget is gRPC's retryThrottling: a failure takes tokens, a success returns one, and retries are allowed while more
// than half of them remain.
type retryBudget struct {
	cost  int32
	taken atomic.Int32
}

func (b *retryBudget) recordSuccess() {
	if taken := b.taken.Load(); taken > 0 {
		b.taken.CompareAndSwap(taken, taken-1)
	}
}

// recordFailure reports whether the call may be retried.
func (b *retryBudget) recordFailure() bool {
	tokens := maxFailures * b.cost
	return b.taken.Load() < tokens && b.taken.Add(b.cost) < tokens/2
}
