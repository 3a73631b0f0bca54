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
	"google.golang.org/protobuf/types/known/emptypb"

	"groupcache.example/client/go/internal/cachepb"
)

// Messages are as small as those of a node. The client relies on that to tell a slow response from a hung node.
const partBytes = 64 << 10

type service struct {
	groups      map[string]*store
	unavailable atomic.Bool
}

func (s *service) description() *grpc.ServiceDesc {
	return &grpc.ServiceDesc{
		ServiceName: cachepb.Service,
		Streams:     []grpc.StreamDesc{{StreamName: "Batch", Handler: s.batch, ClientStreams: true, ServerStreams: true}},
		Methods: []grpc.MethodDesc{
			unary(s, "Get", func(g *store, r *cachepb.GetRequest) (*cachepb.GetResponse, *cachepb.Failure) {
				return g.get(string(r.Key))
			}),
			unary(s, "GetMany", func(g *store, r *cachepb.GetManyRequest) (*cachepb.GetManyResponse, *cachepb.Failure) {
				return g.getMany(r.Keys), nil
			}),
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
	if group := s.groups[name]; group != nil {
		return group, nil
	}
	return nil, fail(codes.FailedPrecondition, cachepb.ReasonUnknownGroup, "there is no group %q in this fake", name)
}

func (s *service) batch(_ any, stream grpc.ServerStream) error {
	owners := &cachepb.Owners{Node: "fake", Owners: []string{"fake"}}
	if err := stream.SendMsg(&cachepb.BatchResponse{Owners: owners}); err != nil {
		return err
	}
	var sending sync.Mutex
	var calls sync.WaitGroup
	defer calls.Wait()
	for {
		var request cachepb.BatchRequest
		if err := stream.RecvMsg(&request); err != nil {
			return err
		}
		for _, group := range request.Groups {
			for _, call := range group.Calls {
				send := func(answer *cachepb.BatchAnswer) {
					answer.Id = call.Id
					sending.Lock()
					defer sending.Unlock()
					// An error also ends RecvMsg.
					_ = stream.SendMsg(&cachepb.BatchResponse{Answers: []*cachepb.BatchAnswer{answer}})
				}
				calls.Go(func() { s.answer(group.Group, call, send) })
			}
		}
	}
}

func (s *service) answer(name string, call *cachepb.BatchCall, send func(*cachepb.BatchAnswer)) {
	if group, failure := s.group(name); failure != nil {
		send(&cachepb.BatchAnswer{Answer: &cachepb.BatchAnswer_Failure{Failure: failure}})
	} else if keys := call.GetKeys(); keys != nil {
		sendResults(group.getMany(keys.Keys).Results, send)
	} else if response, failure := group.get(string(call.GetKey())); failure != nil {
		send(&cachepb.BatchAnswer{Answer: &cachepb.BatchAnswer_Failure{Failure: failure}})
	} else {
		sendParts(response, send)
		send(&cachepb.BatchAnswer{Answer: &cachepb.BatchAnswer_Get{Get: response}})
	}
}

// sendResults sends one result per answer, or an empty answer if there are none.
func sendResults(results []*cachepb.KeyResult, send func(*cachepb.BatchAnswer)) {
	if len(results) == 0 {
		send(&cachepb.BatchAnswer{Answer: &cachepb.BatchAnswer_GetMany{}})
	}
	for _, result := range results {
		sendParts(result.GetResponse(), send)
		one := &cachepb.GetManyResponse{Results: []*cachepb.KeyResult{result}}
		send(&cachepb.BatchAnswer{Answer: &cachepb.BatchAnswer_GetMany{GetMany: one}})
	}
}

// sendParts sends all but the last chunk of a large value, which it leaves in the response.
func sendParts(response *cachepb.GetResponse, send func(*cachepb.BatchAnswer)) {
	for value := response.GetValue(); len(value) > partBytes; value = response.GetValue() {
		send(&cachepb.BatchAnswer{Answer: &cachepb.BatchAnswer_Part{Part: value[:partBytes]}})
		response.Outcome = &cachepb.GetResponse_Value{Value: value[partBytes:]}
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

// write is unary for a method with an empty response.
func write[Q groupRequest](s *service, name string, handle func(*store, Q) *cachepb.Failure) grpc.MethodDesc {
	return unary(s, name, func(group *store, request Q) (*emptypb.Empty, *cachepb.Failure) {
		return &emptypb.Empty{}, handle(group, request)
	})
}

func statusOf(failure *cachepb.Failure) error {
	info := &errdetails.ErrorInfo{Domain: cachepb.ErrorDomain, Reason: failure.Reason}
	s, err := status.New(codes.Code(failure.Code), failure.Message).WithDetails(info)
	if err != nil {
		return err
	}
	return s.Err()
}
