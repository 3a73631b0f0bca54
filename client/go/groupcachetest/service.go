// The fake's gRPC service.

package groupcachetest

import (
	"context"
	"sync"
	"sync/atomic"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"groupcache.example/client/go/internal/cachepb"
)

type service struct {
	// The *store of each name.
	groups       sync.Map
	hasAllGroups bool
	loadCtx      context.Context
	unavailable  atomic.Bool
	// The keys are the open sessions.
	sessions sync.Map
}

func (s *service) description() *grpc.ServiceDesc {
	return &grpc.ServiceDesc{
		ServiceName: cachepb.Service,
		Methods: []grpc.MethodDesc{
			unary(s, "Get", (*store).get),
			unary(s, "GetMany", (*store).getMany),
			unary(s, "Update", (*store).update),
			write(s, "Set", (*store).set),
			write(s, "Remove", (*store).remove),
			write(s, "RemoveMany", (*store).removeMany),
			write(s, "RemoveMatching", (*store).removeMatching),
			write(s, "Flush", (*store).flush),
		},
	}
}

func (s *service) group(name string) (*store, *cachepb.Failure) {
	if s.unavailable.Load() {
		return nil, fail(codes.Unavailable, cachepb.ReasonNotReady, "the fake is set to be unavailable")
	}
	if group, ok := s.groups.Load(name); ok {
		return group.(*store), nil
	}
	if s.hasAllGroups {
		group, _ := s.groups.LoadOrStore(name, newStore(s.loadCtx, Group{Name: name, CallerLoads: true}))
		return group.(*store), nil
	}
	return nil, fail(codes.FailedPrecondition, cachepb.ReasonUnknownGroup, "there is no group %q in this fake", name)
}

func (s *service) sessionDescription() *grpc.ServiceDesc {
	handler := func(_ any, stream grpc.ServerStream) error {
		opened := &session{service: s, stream: stream, invalidating: make(chan struct{}, 1)}
		s.sessions.Store(opened, nil)
		defer s.sessions.Delete(opened)
		return opened.run()
	}
	return &grpc.ServiceDesc{
		ServiceName: cachepb.SessionService,
		Streams:     []grpc.StreamDesc{{StreamName: "Session", Handler: handler, ClientStreams: true, ServerStreams: true}},
	}
}

// invalidate waits until no near cache has a copy that a write covers.
func (s *service) invalidate(write groupRequest) {
	invalidation := &cachepb.Invalidation{Group: write.GetGroup()}
	switch r := write.(type) {
	case *cachepb.SetRequest:
		invalidation.Keys = [][]byte{r.Key}
	case *cachepb.RemoveRequest:
		invalidation.Keys = [][]byte{r.Key}
	case *cachepb.RemoveManyRequest:
		invalidation.Keys = r.Keys
	case *cachepb.RemoveMatchingRequest:
		invalidation.Tags = r.Tags
		invalidation.Prefixes = r.Prefixes
	default:
		invalidation.WholeGroup = true
	}
	for opened := range s.sessions.Range {
		opened.(*session).invalidate(invalidation)
	}
}

type groupRequest interface {
	proto.Message
	GetGroup() string
}

// unary describes a method that the request's group handles.
func unary[Q groupRequest, R any](s *service, name string, handle func(*store, Q) (R, *cachepb.Failure)) grpc.MethodDesc {
	handler := func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		var zero Q
		request := zero.ProtoReflect().Type().New().Interface().(Q)
		if err := decode(request); err != nil {
			return nil, err
		}
		group, failure := s.group(request.GetGroup())
		if failure != nil {
			return nil, statusOf(failure)
		}
		response, failure := handle(group, request)
		if failure != nil {
			return nil, statusOf(failure)
		}
		return response, nil
	}
	return grpc.MethodDesc{MethodName: name, Handler: handler}
}

// write is unary for a method whose response has at most the result of its attempt, like that of Set.
func write[Q groupRequest](s *service, name string, handle func(*store, Q) *cachepb.Failure) grpc.MethodDesc {
	return unary(s, name, func(group *store, request Q) (*cachepb.SetResponse, *cachepb.Failure) {
		if group.isKeyValue() && isResent(request) {
			result := &cachepb.AttemptResult{Outcome: cachepb.AttemptOutcome_ATTEMPT_OUTCOME_UNKNOWN}
			return &cachepb.SetResponse{Attempt: result}, nil
		}
		defer s.invalidate(request)
		return new(cachepb.SetResponse), handle(group, request)
	})
}

func isResent(request groupRequest) bool {
	write, ok := request.(interface{ GetAttempt() *cachepb.Attempt })
	return ok && write.GetAttempt().GetMayHaveApplied()
}

func statusOf(failure *cachepb.Failure) error {
	info := &errdetails.ErrorInfo{Domain: cachepb.ErrorDomain, Reason: failure.Reason}
	s, err := status.New(codes.Code(failure.Code), failure.Message).WithDetails(info)
	if err != nil {
		return err
	}
	return s.Err()
}
