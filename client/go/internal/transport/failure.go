// Why an attempt failed, and whether it may be repeated.

package transport

import (
	"cmp"
	"context"
	"errors"
	"path"
	"strconv"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"groupcache.example/client/go/internal/cachepb"
)

// ErrClosed is the cause of failures after Close.
var ErrClosed = errors.New("groupcache: client is closed")

// Failure is the status of a node, or an error on the way to it. It is not modified once it has been returned.
type Failure struct {
	Code    codes.Code
	Message string
	// Reason is empty unless a node has reported the failure.
	Reason     string
	RetryAfter time.Duration
	Source     *cachepb.SourceStatus
	// Nodes are those that did not acknowledge a write.
	Nodes []string
	// Cause is the context's error or ErrClosed, if that ended the call.
	Cause error
	// Unsent is true if the request has not left this process, or the node has refused its stream.
	Unsent bool

	// A read was lost with a stream that had worked, as when a proxy ends it.
	cut bool
}

// connectionRetired makes a call pick another connection. That does not count as a retry.
var connectionRetired = &Failure{Code: codes.Unavailable, Message: "the connection is closing", Unsent: true}

// notStreamed makes a write use a unary call. The node has not started it.
var notStreamed = &Failure{Code: codes.Unavailable, Message: "no stream can take the write", Unsent: true}

// throttled is the failure of a read that the client does not send.
var throttled = &Failure{
	Code: codes.ResourceExhausted, Reason: cachepb.ReasonBusy, Unsent: true,
	Message: "the node is short of CPU and refuses reads, so this one was not sent; back off, or add capacity",
}

// tooManyWrites makes a call queue again. The node has not started it, because waiting writes fill its budget.
var tooManyWrites = &Failure{
	Code: codes.ResourceExhausted, Reason: cachepb.ReasonNoRoom, Unsent: true,
	Message: "too many writes are waiting at the node; back off, or use RemoveMany",
}

// noNodeResponds makes a read use its fallback.
var noNodeResponds = &Failure{Code: codes.Unavailable, Message: "no node responds"}

// valueWithheld ends a call like the cut that its getter's value would cause.
var valueWithheld = &Failure{Code: codes.Unavailable, Message: "a getter's value cannot be sent: " + bodyLimitAdvice, cut: true}

// MayHaveApplied reports whether a write can have taken effect. A status without a reason may come from a proxy that has
// forwarded the call.
func (f *Failure) MayHaveApplied() bool {
	if f.Unsent || f.Code == codes.Unimplemented || f.Code == codes.OutOfRange {
		return false
	}
	return f.Reason == "" || f.Reason == cachepb.ReasonPartial || f.Reason == cachepb.ReasonDeadline
}

// mayBeOnItsWay reports whether a write that may have been applied has got no reply, so that it may still arrive.
func (f *Failure) mayBeOnItsWay() bool {
	switch f.Code {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Internal, codes.Unknown:
		return f.Reason == ""
	default:
		return false
	}
}

// isPermanent reports whether a write would be rejected again. A status without a reason may come from a proxy that is
// restarting, and a rejected token may be replaced.
func (f *Failure) isPermanent() bool {
	switch f.Code {
	case codes.InvalidArgument, codes.FailedPrecondition, codes.PermissionDenied, codes.Unimplemented:
		return f.Reason != ""
	default:
		return f.Code == codes.OutOfRange || f.Reason == cachepb.ReasonGroupFull
	}
}

// unavailable reports whether another node may succeed. All nodes would call the same loader.
func (f *Failure) unavailable() bool {
	return f.Code == codes.Unavailable && f.Reason != cachepb.ReasonLoaderFailed && f.Cause == nil
}

// NoNodeCanServe reports whether a call has failed because the nodes are unreachable or not ready, or a proxy does not
// pass it. f may be nil.
func (f *Failure) NoNodeCanServe() bool {
	return f != nil && (f.unavailable() || (f.Code == codes.Unimplemented && f.Reason != cachepb.ReasonLoaderFailed))
}

func (f *Failure) asUnsent() *Failure {
	unsent := *f
	unsent.Unsent = true
	return &unsent
}

// interrupted returns the failure of a call that its context or Close has ended.
func interrupted(cause error) *Failure {
	if errors.Is(cause, ErrClosed) {
		return &Failure{Code: codes.Canceled, Message: "client is closed", Cause: cause}
	}
	return &Failure{Code: status.FromContextError(cause).Code(), Message: cause.Error(), Cause: cause}
}

// EndOf returns the failure of a call whose context [HasEnded].
func EndOf(ctx context.Context) *Failure {
	return interrupted(cmp.Or(ctx.Err(), context.DeadlineExceeded))
}

func timedOut() *Failure {
	return interrupted(context.DeadlineExceeded)
}

func unreachable(address, why string) *Failure {
	return &Failure{Code: codes.Unavailable, Message: address + ": " + why}
}

// FromMessage converts a failure within a response. It returns nil for nil.
func FromMessage(failure *cachepb.Failure) *Failure {
	if failure == nil {
		return nil
	}
	return &Failure{
		Code:       codes.Code(failure.Code),
		Message:    failure.Message,
		Reason:     failure.Reason,
		RetryAfter: time.Duration(failure.GetRetryAfterMs()) * time.Millisecond,
		Source:     failure.SourceStatus,
		Nodes:      nodesOf(failure.Partial),
	}
}

func nodesOf(partial *cachepb.PartialDetail) []string {
	var nodes []string
	for _, failure := range partial.GetFailures() {
		nodes = append(nodes, failure.Node)
	}
	return nodes
}

// fromStatus converts the error of a gRPC call.
func fromStatus(err error) *Failure {
	s := status.Convert(err)
	failure := &Failure{Code: s.Code(), Message: s.Message()}
	for _, detail := range s.Proto().GetDetails() {
		var info errdetails.ErrorInfo
		var retry errdetails.RetryInfo
		var partial cachepb.PartialDetail
		switch {
		case detail.UnmarshalTo(&info) == nil && info.Domain == cachepb.ErrorDomain:
			// It is absent unless the source speaks HTTP.
			httpStatus, _ := strconv.ParseUint(info.Metadata["http_status"], 10, 16)
			failure.Reason = info.Reason
			failure.Source = &cachepb.SourceStatus{
				AboutKey:   info.Metadata["about_key"] == "true",
				IsPrivate:  info.Metadata["is_private"] == "true",
				HttpStatus: uint32(httpStatus),
				Location:   info.Metadata["location"],
			}
		case detail.UnmarshalTo(&retry) == nil:
			failure.RetryAfter = retry.RetryDelay.AsDuration()
		case path.Base(detail.TypeUrl) == cachepb.PartialDetailType && proto.Unmarshal(detail.Value, &partial) == nil:
			failure.Nodes = nodesOf(&partial)
		}
	}
	return failure
}
