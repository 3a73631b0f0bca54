// Prepares lists of keys, tags or prefixes for requests.

package transport

import "iter"

const (
	// The most that a node accepts in one call.
	maxChunkItems = 1024
	// A quarter of the largest message of a stream.
	maxChunkBytes = 64 << 10
)

// Chunks splits a list into parts that fit into one call each.
func Chunks(items []string) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		start := 0
		size := 0
		for i, item := range items {
			size += len(item)
			end := i + 1
			if end < len(items) && end-start < maxChunkItems && size < maxChunkBytes {
				continue
			}
			if !yield(items[start:end]) {
				return
			}
			start = end
			size = 0
		}
	}
}

// AsBytes converts a list for a field of the type `repeated bytes`.
func AsBytes(items []string) [][]byte {
	converted := make([][]byte, len(items))
	for i, item := range items {
		converted[i] = []byte(item)
	}
	return converted
}
