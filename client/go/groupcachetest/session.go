// The fake's side of a Session stream: calls, requests to getters, and the lease.

package groupcachetest

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"groupcache.example/client/go/internal/cachepb"
)

const (
	// Messages are as small as those of a node. The client relies on that to tell a slow response from a hung node.
	partBytes = 64 << 10

	leaseMillis     = 4000
	heartbeatMillis = 1000
	// The fake has no load timeout, but a request to a getter needs one.
	loadTimeoutMillis = 3_600_000
)

type session struct {
	service *service
	stream  grpc.ServerStream
	sending sync.Mutex

	// By id: the context.CancelFunc of each call, and each *attempt.
	calls       sync.Map
	attempts    sync.Map
	lastAttempt atomic.Uint64

	// Holds a token while an invalidation is unacknowledged.
	invalidating chan struct{}
	sequence     atomic.Uint64
	hasLease     atomic.Bool
}

type attempt struct {
	parts  []byte
	result chan *cachepb.GetterResult
}

func (s *session) run() error {
	// Clients repeat failed removals only to a node that tells its time.
	owners := &cachepb.Owners{Node: "fake", Owners: []string{"fake"}, Time: new(cachepb.NodeTime)}
	s.send(&cachepb.SessionResponse{Owners: owners})
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancel(s.stream.Context())
	defer cancel()
	for {
		var request cachepb.SessionRequest
		if err := s.stream.RecvMsg(&request); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		s.handleLease(request.Lease)
		for _, result := range request.Results {
			s.handleResult(result)
		}
		for _, id := range request.Canceled {
			s.endCall(id)
		}
		for _, group := range request.Groups {
			for _, call := range group.Calls {
				ctx, cancel := context.WithCancel(ctx)
				s.calls.Store(call.Id, cancel)
				tasks.Go(func() { s.answer(ctx, group, call) })
			}
		}
	}
}

func (s *session) send(response *cachepb.SessionResponse) {
	s.sending.Lock()
	defer s.sending.Unlock()
	// An error also ends RecvMsg.
	_ = s.stream.SendMsg(response)
}

func (s *session) endCall(id uint64) {
	if cancel, ok := s.calls.LoadAndDelete(id); ok {
		cancel.(context.CancelFunc)()
	}
}

func (s *session) answer(ctx context.Context, options *cachepb.SessionCalls, call *cachepb.BatchCall) {
	defer s.endCall(call.Id)
	send := func(answer *cachepb.BatchAnswer) {
		answer.Id = call.Id
		s.send(&cachepb.SessionResponse{Answers: []*cachepb.BatchAnswer{answer}})
	}
	group, failure := s.service.group(options.Group)
	if failure == nil && options.HasGetter && group.isKeyValue() {
		failure = badRequest("a getter requires a read-through group")
	}
	if failure != nil {
		send(&cachepb.BatchAnswer{Answer: &cachepb.BatchAnswer_Failure{Failure: failure}})
		return
	}
	var ask getter
	if options.HasGetter {
		ask = func(keys []string) []*cachepb.GetterResult {
			return s.askGetter(ctx, call.Id, keys, group.maxViewAge())
		}
	}
	keys := [][]byte{call.GetKey()}
	if call.GetKeys() != nil {
		keys = call.GetKeys().Keys
	}
	if len(keys) == 0 {
		send(&cachepb.BatchAnswer{Answer: &cachepb.BatchAnswer_GetMany{}})
	}
	// Before the read, so that every write which it misses has a higher sequence.
	sequence := s.sequence.Load()
	for i, o := range group.read(ctx, keys, ask) {
		if options.Borrow && o.cached && !group.isKeyValue() {
			s.lend(&cachepb.Loan{CallId: call.Id, Index: uint32(i), Sequence: sequence}, o.entry)
		}
		sendResult(call, o.keyResult(), send)
	}
}

func sendResult(call *cachepb.BatchCall, result *cachepb.KeyResult, send func(*cachepb.BatchAnswer)) {
	response := result.GetResponse()
	for value := response.GetValue(); len(value) > partBytes; value = response.GetValue() {
		send(&cachepb.BatchAnswer{Answer: &cachepb.BatchAnswer_Part{Part: value[:partBytes]}})
		response.Outcome = &cachepb.GetResponse_Value{Value: value[partBytes:]}
	}
	switch {
	case call.GetKeys() != nil:
		one := &cachepb.GetManyResponse{Results: []*cachepb.KeyResult{result}}
		send(&cachepb.BatchAnswer{Answer: &cachepb.BatchAnswer_GetMany{GetMany: one}})
	case response != nil:
		send(&cachepb.BatchAnswer{Answer: &cachepb.BatchAnswer_Get{Get: response}})
	default:
		send(&cachepb.BatchAnswer{Answer: &cachepb.BatchAnswer_Failure{Failure: result.GetFailure()}})
	}
}

func (s *session) askGetter(
	ctx context.Context, callID uint64, keys []string, maxViewAge time.Duration,
) []*cachepb.GetterResult {
	request := &cachepb.GetterRequest{CallId: callID, TimeoutMs: loadTimeoutMillis}
	attempts := make([]*attempt, len(keys))
	for i, key := range keys {
		id := s.lastAttempt.Add(1)
		attempts[i] = &attempt{result: make(chan *cachepb.GetterResult, 1)}
		s.attempts.Store(id, attempts[i])
		defer s.attempts.Delete(id)
		request.Attempts = append(request.Attempts, &cachepb.LoadAttempt{
			Id: id, Key: []byte(key), MaxViewAgeMs: new(uint64(maxViewAge.Milliseconds())),
		})
	}
	s.send(&cachepb.SessionResponse{Loads: []*cachepb.GetterRequest{request}})
	results := make([]*cachepb.GetterResult, len(keys))
	for i, a := range attempts {
		select {
		case results[i] = <-a.result:
		case <-ctx.Done():
			s.send(&cachepb.SessionResponse{CanceledAttempts: []uint64{request.Attempts[i].Id}})
		}
	}
	return results
}

func (s *session) handleResult(result *cachepb.GetterResult) {
	found, ok := s.attempts.Load(result.AttemptId)
	if !ok {
		return
	}
	a := found.(*attempt)
	switch outcome := result.Outcome.(type) {
	case *cachepb.GetterResult_Part:
		a.parts = append(a.parts, outcome.Part...)
		return
	case *cachepb.GetterResult_Value:
		outcome.Value = append(a.parts, outcome.Value...)
	}
	a.result <- result
}

func (s *session) handleLease(request *cachepb.LeaseRequest) {
	if request.GetAcknowledged() > 0 {
		<-s.invalidating
	}
	if request.GetHeartbeat() {
		lease := &cachepb.LeaseResponse{Renewal: &cachepb.Renewal{LeaseMs: leaseMillis, NextHeartbeatMs: heartbeatMillis}}
		if !s.hasLease.Swap(true) {
			// Each stream has a new lease, as at a node that has forgotten the last one.
			lease.LeaseId = []byte(rand.Text())
		}
		s.send(&cachepb.SessionResponse{Lease: lease})
	}
}

func (s *session) lend(loan *cachepb.Loan, e *entry) {
	loan.Tags = e.Tags
	if e.TTL != 0 {
		remaining := (e.TTL - time.Since(e.stored)).Milliseconds()
		if remaining <= 0 {
			return
		}
		loan.TtlMs = uint64(remaining)
	}
	s.send(&cachepb.SessionResponse{Lease: &cachepb.LeaseResponse{Loans: []*cachepb.Loan{loan}}})
}

// invalidate waits until the client has acknowledged, or has closed the stream.
func (s *session) invalidate(invalidation *cachepb.Invalidation) {
	if !s.hasLease.Load() || !s.takeToken() {
		return
	}
	invalidation = proto.CloneOf(invalidation)
	invalidation.Sequence = s.sequence.Add(1)
	s.send(&cachepb.SessionResponse{Lease: &cachepb.LeaseResponse{Invalidations: []*cachepb.Invalidation{invalidation}}})
	// The acknowledgement frees the token.
	if s.takeToken() {
		<-s.invalidating
	}
}

func (s *session) takeToken() bool {
	select {
	case s.invalidating <- struct{}{}:
		return true
	case <-s.stream.Context().Done():
		return false
	}
}
