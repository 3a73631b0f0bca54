// A Get or GetMany on a Batch stream, and the assembly of its answers.

package transport

import (
	"slices"
	"time"

	"groupcache.example/client/go/internal/wire"
)

// A call belongs to the batcher while its stream lists it as pending. Whoever removes it from there signals done.
type call struct {
	id       uint64
	query    wire.Query
	deadline time.Time
	done     chan struct{}
	// The chunks so far of the next result's value.
	parts [][]byte
	reply reply
}

// reply is the outcome of a read.
type reply struct {
	// The result of a Get.
	result wire.Result
	// The results of a GetMany, or with a failure those of its first keys.
	results []wire.Result
	failure *Failure
}

// add reports whether this answer completes the call.
func (c *call) add(answer *wire.Answer) bool {
	switch answer.Kind {
	case wire.Part:
		c.parts = append(c.parts, answer.Result.Value)
		return false
	case wire.Many:
		if len(answer.Results) > 0 {
			c.prependParts(&answer.Results[0])
		}
		c.reply.results = append(c.reply.results, answer.Results...)
		return len(c.reply.results) >= len(c.query.Keys)
	default:
		c.prependParts(&answer.Result)
		c.reply.result = answer.Result
		c.reply.failure = fromMessage(answer.Result.Failure)
		return true
	}
}

func (c *call) prependParts(result *wire.Result) {
	if c.parts != nil {
		result.Value = slices.Concat(append(c.parts, result.Value)...)
		c.parts = nil
	}
}

func (c *call) fail(failure *Failure) {
	c.reply.failure = failure
	c.done <- struct{}{}
}
