// A Get or GetMany on a stream, and the assembly of its answers.

package transport

import (
	"context"
	"slices"
	"time"

	"groupcache.example/client/go/internal/near"
	"groupcache.example/client/go/internal/wire"
)

// A call belongs to the batcher while its stream lists it as pending. Whoever removes it from there signals done.
type call struct {
	id       uint64
	ctx      context.Context
	query    wire.Query
	options  ReadOptions
	sentAt   time.Time
	deadline time.Time
	done     chan struct{}
	// The chunks so far of the next result's value.
	parts       [][]byte
	reply       reply
	loans       []wire.Loan
	cancelLoads []context.CancelFunc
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
		c.reply.failure = FromMessage(answer.Result.Failure)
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
	c.finish()
}

// finish wakes the caller. After an answer, a getter that still runs is a refresh, and continues.
func (c *call) finish() {
	if c.reply.failure != nil {
		for _, cancel := range c.cancelLoads {
			cancel()
		}
	}
	c.done <- struct{}{}
}

// storeLoans puts the results that the node has lent into the near cache.
func (c *call) storeLoans(lease *near.Lease) {
	for i := range c.loans {
		loan := &c.loans[i]
		key := c.query.Key
		result := &c.reply.result
		if key == "" {
			if loan.Index >= uint64(min(len(c.reply.results), len(c.query.Keys))) {
				continue
			}
			key = c.query.Keys[loan.Index]
			result = &c.reply.results[loan.Index]
		}
		if result.Failure == nil {
			lease.Store(c.options.Near, c.query.Group, key, result, loan, near.At(c.sentAt), near.Now())
		}
	}
}
