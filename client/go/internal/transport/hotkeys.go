// Detects hot keys. Their Gets are spread over all nodes, which keep hot copies, to take load off the owner.

package transport

import (
	"math/rand/v2"
	"sync/atomic"
)

const (
	hotKeySamples = 32
	// Only one in this many Gets is sampled, so that cores seldom write to the memory that all of them read.
	hotKeySamplingPeriod = 16
)

// hotKeys holds the hashes of a sample of recent Gets.
type hotKeys [hotKeySamples]atomic.Uint64

// record reports whether the key has more than a quarter of the samples.
func (h *hotKeys) record(hash uint64) bool {
	if slot := rand.N(hotKeySamples * hotKeySamplingPeriod); slot < hotKeySamples {
		h[slot].Store(hash)
	}
	count := 0
	for i := range h {
		if h[i].Load() == hash {
			count++
		}
	}
	return count > hotKeySamples/4
}
