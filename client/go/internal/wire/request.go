// Package wire encodes the requests and decodes the responses of the Session stream.
//
// Generated code allocates several objects for each call and each answer. This package allocates only the value of a
// Get, and leaves the less frequent answers to the generated code. Its tests compare the two.
package wire

import (
	"cmp"
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"groupcache.example/client/go/internal/cachepb"
)

// Field numbers of SessionRequest, SessionCalls, BatchCall and Keys.
const (
	requestGroups    = 1
	requestWithdrawn = 2
	requestResults   = 3
	requestLease     = 4

	groupName           = 1
	groupCalls          = 2
	groupHasGetter      = 3
	groupBorrow         = 4
	groupTraceParent    = 5
	groupTraceState     = 6
	groupDepth          = 7
	groupFinishesGetter = 8
	groupUncounted      = 9

	callID       = 1
	callDeadline = 2
	callKey      = 3
	callKeys     = 4

	keysKeys   = 1
	keysPacked = 2
)

// Header is what the calls of one SessionCalls have in common.
type Header struct {
	Group     string
	HasGetter bool
	Borrow    bool
	Uncounted bool
	Depth     uint8
	// Trace is nil unless the call is sampled.
	Trace *Trace
}

// Trace is a W3C trace context.
type Trace struct {
	Parent string
	State  string
}

// Query is what a call asks for.
type Query struct {
	Header
	// Key is the key of a Get. If it is empty, the call is a GetMany of Keys.
	Key  string
	Keys []string
}

// Request builds SessionRequests, and reuses its buffers. The zero value is an empty request.
type Request struct {
	message []byte
	// The SessionCalls that is being built.
	calls  []byte
	header Header
	// Scratch space for nested messages, whose length precedes them.
	call []byte
	keys []byte
	// The first error of the generated code.
	err error
}

// Add appends a call.
func (r *Request) Add(id, deadlineMillis uint64, query *Query) {
	if len(r.calls) == 0 || query.Header != r.header {
		r.endGroup()
		r.beginGroup(query.Header)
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

// AddResult appends the result of a getter.
func (r *Request) AddResult(result *cachepb.GetterResult) {
	r.addMessage(requestResults, result)
}

// SetLease must be called at most once for each request.
func (r *Request) SetLease(lease *cachepb.LeaseRequest) {
	r.addMessage(requestLease, lease)
}

func (r *Request) addMessage(field protowire.Number, message proto.Message) {
	var err error
	r.message = protowire.AppendTag(r.message, field, protowire.BytesType)
	r.message = protowire.AppendVarint(r.message, uint64(proto.Size(message)))
	r.message, err = proto.MarshalOptions{}.MarshalAppend(r.message, message)
	r.err = cmp.Or(r.err, err)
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

func (r *Request) beginGroup(header Header) {
	r.header = header
	r.calls = appendString(r.calls, groupName, header.Group)
	if header.HasGetter {
		r.calls = appendVarint(r.calls, groupHasGetter, 1)
		r.calls = appendVarint(r.calls, groupFinishesGetter, 1)
	}
	if header.Uncounted {
		r.calls = appendVarint(r.calls, groupUncounted, 1)
	}
	if header.Depth > 0 {
		r.calls = appendVarint(r.calls, groupDepth, uint64(header.Depth))
	}
	if header.Borrow {
		r.calls = appendVarint(r.calls, groupBorrow, 1)
	}
	if header.Trace != nil {
		r.calls = appendString(r.calls, groupTraceParent, header.Trace.Parent)
		r.calls = appendString(r.calls, groupTraceState, header.Trace.State)
	}
}

func (r *Request) endGroup() {
	if len(r.calls) > 0 {
		r.message = appendMessage(r.message, requestGroups, r.calls)
		r.calls = r.calls[:0]
	}
}

// appendTag is for field numbers below 16. Unlike protowire's functions, it and binary.AppendUvarint are inlined.
func appendTag(b []byte, field protowire.Number, wireType protowire.Type) []byte {
	return append(b, byte(field)<<3|byte(wireType))
}

func appendVarint(b []byte, field protowire.Number, value uint64) []byte {
	return binary.AppendUvarint(appendTag(b, field, protowire.VarintType), value)
}

func appendString(b []byte, field protowire.Number, value string) []byte {
	return append(binary.AppendUvarint(appendTag(b, field, protowire.BytesType), uint64(len(value))), value...)
}

func appendMessage(b []byte, field protowire.Number, value []byte) []byte {
	return append(binary.AppendUvarint(appendTag(b, field, protowire.BytesType), uint64(len(value))), value...)
}
