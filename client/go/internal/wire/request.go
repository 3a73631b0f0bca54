// Package wire encodes the requests and decodes the responses of the Batch stream.
//
// Generated code allocates several objects for each call and each answer. This package allocates only the value of a
// Get, and leaves the less frequent answers to the generated code. Its tests compare the two.
package wire

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers of BatchRequest, GroupCalls, BatchCall and Keys.
const (
	requestGroups    = 1
	requestWithdrawn = 2

	groupName  = 1
	groupCalls = 2

	callID       = 1
	callDeadline = 2
	callKey      = 3
	callKeys     = 4

	keysKeys   = 1
	keysPacked = 2
)

// Query is what a call asks for.
type Query struct {
	Group string
	// Key is the key of a Get. If it is empty, the call is a GetMany of Keys.
	Key  string
	Keys []string
}

// Request builds BatchRequests, and reuses its buffers. The zero value is an empty request.
type Request struct {
	message []byte
	// The GroupCalls that is being built, and the name of its group.
	calls []byte
	group string
	// Scratch space for nested messages, whose length precedes them.
	call []byte
	keys []byte
}

// Add appends a call.
func (r *Request) Add(id, deadlineMillis uint64, query *Query) {
	if len(r.calls) == 0 || query.Group != r.group {
		r.endGroup()
		r.group = query.Group
		r.calls = appendString(r.calls, groupName, query.Group)
	}
	r.call = appendVarint(r.call[:0], callID, id)
	r.call = appendVarint(r.call, callDeadline, deadlineMillis)
	if query.Key != "" {
		r.call = appendString(r.call, callKey, query.Key)
	} else {
		r.keys = appendVarint(r.keys[:0], keysPacked, 1)
		for _, key := range query.Keys {
			r.keys = appendString(r.keys, keysKeys, key)
		}
		r.call = appendMessage(r.call, callKeys, r.keys)
	}
	r.calls = appendMessage(r.calls, groupCalls, r.call)
}

// Withdraw cancels a call of an earlier request.
func (r *Request) Withdraw(id uint64) {
	r.message = appendVarint(r.message, requestWithdrawn, id)
}

// Len returns the size so far, to within a few bytes.
func (r *Request) Len() int {
	return len(r.message) + len(r.calls)
}

// take returns the encoded request, and starts an empty one.
func (r *Request) take() []byte {
	r.endGroup()
	// gRPC still uses the bytes after SendMsg has returned.
	message := slices.Clone(r.message)
	r.message = r.message[:0]
	return message
}

func (r *Request) endGroup() {
	if len(r.calls) > 0 {
		r.message = appendMessage(r.message, requestGroups, r.calls)
		r.calls = r.calls[:0]
	}
}

func appendVarint(b []byte, field protowire.Number, value uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), value)
}

func appendString(b []byte, field protowire.Number, value string) []byte {
	return protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), value)
}

func appendMessage(b []byte, field protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), value)
}
