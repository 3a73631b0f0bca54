// The errors of calls.

package groupcache

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/transport"
)

// Test for these with [errors.Is]. An error can also match [context.DeadlineExceeded], [context.Canceled], or
// [errors.ErrUnsupported] if some members of the cluster cannot perform the call.
var (
	// ErrNotFound means that the key does not exist.
	ErrNotFound = errors.New("groupcache: not found")
	// ErrUnavailable means that no node could serve the call. Try again later.
	ErrUnavailable = errors.New("groupcache: unavailable")
	// ErrOverloaded means that a node is short of CPU, or that its load queue or memory budget is full. Back off and
	// try again.
	ErrOverloaded = errors.New("groupcache: overloaded")
	// ErrGroupFull means that a group with `eviction: Forbidden` has no room for the write. Nothing has changed.
	ErrGroupFull = errors.New("groupcache: group is full")
	// ErrLoader means that the group's loader or a getter failed, or refused the key. [Error] has its answer.
	ErrLoader = errors.New("groupcache: loader failed")
	// ErrPartial means that some nodes may still serve the old value. Repeat the call until it succeeds.
	ErrPartial = errors.New("groupcache: not every node acknowledged")
	// ErrOutcomeUnknown means that a write may have been applied, at most once. Repeat a Set or a removal if it should
	// still hold; its error also matches the cause, such as ErrUnavailable. The error of an atomic operation never
	// matches ErrUnavailable or ErrPartial: read the key before you repeat it.
	ErrOutcomeUnknown = errors.New("groupcache: outcome unknown")
	// ErrOutdated means that the cache knows of a higher source version than that of the Set.
	ErrOutdated = errors.New("groupcache: outdated source version")
	// ErrNotANumber means that the value is not a 64-bit integer, or that the sum would overflow.
	ErrNotANumber = errors.New("groupcache: not a number")
	// ErrUnknownGroup means that the cluster has no group of this name.
	ErrUnknownGroup = errors.New("groupcache: unknown group")
	// ErrInvalidArgument means that a key, value or option is invalid, or that the call needs another kind of group.
	ErrInvalidArgument = errors.New("groupcache: invalid argument")
	// ErrUnauthenticated means that the token is missing or unknown.
	ErrUnauthenticated = errors.New("groupcache: unauthenticated")
	// ErrPermissionDenied means that the token or the group's settings do not allow the call.
	ErrPermissionDenied = errors.New("groupcache: permission denied")
	// ErrCodec means that the [Codec] failed. The error also wraps that of the codec.
	ErrCodec = errors.New("groupcache: codec failed")
	// ErrClosed means that the client has been closed.
	ErrClosed = transport.ErrClosed
)

// Error has the details of a call that failed at a node or on the way to it. Get it with [errors.As].
type Error struct {
	// Reason is the node's name for the failure, such as "VALUE_TOO_LARGE". It is empty if no node reported it.
	Reason string
	// RetryAfter is how long the node or the source has asked callers to wait, or 0.
	RetryAfter time.Duration
	// AboutKey is true if the source works, and this is its answer about the key, such as 403. Do not retry.
	AboutKey bool
	// HTTPStatus is the status of an HTTP source, or 0.
	HTTPStatus int
	// Location is the target of the source's redirect.
	Location string
	// Nodes names the nodes that did not acknowledge a write.
	Nodes []string

	message string
	kind    error
	cause   error
	// Whether the error matches ErrOutcomeUnknown besides its kind.
	mayHaveApplied bool
	timedOut       bool
}

func (e *Error) Error() string { return "groupcache: " + e.message }

// Is reports whether the error is of the kind target, such as [ErrUnavailable].
func (e *Error) Is(target error) bool {
	return target == e.kind || (e.mayHaveApplied && target == ErrOutcomeUnknown)
}

// Timeout reports whether the call or its load has timed out. [os.IsTimeout] uses it.
func (e *Error) Timeout() bool { return e.timedOut }

// Unwrap returns the context's error, [ErrClosed] or the error of this call's own getter, if that ended the call.
func (e *Error) Unwrap() error { return e.cause }

// KeyErrors is the error of [Group.GetMany]: the error of each key that could not be read.
type KeyErrors map[string]error

func (e KeyErrors) Error() string {
	if len(e) == 0 {
		return "groupcache: no key failed"
	}
	first := slices.Min(slices.Collect(maps.Keys(e)))
	return fmt.Sprintf("%v (failed keys: %d)", e[first], len(e))
}

// Unwrap lets [errors.Is] match the error of any key.
func (e KeyErrors) Unwrap() []error { return slices.Collect(maps.Values(e)) }

// A reason takes precedence: the code of a loader's failure is the loader's own.
var kindsByReason = map[string]error{
	cachepb.ReasonGroupFull:    ErrGroupFull,
	cachepb.ReasonLoaderFailed: ErrLoader,
	cachepb.ReasonNotANumber:   ErrNotANumber,
	cachepb.ReasonOutdated:     ErrOutdated,
	cachepb.ReasonPartial:      ErrPartial,
	cachepb.ReasonUnknownGroup: ErrUnknownGroup,
}

var kindsByCode = map[codes.Code]error{
	codes.DeadlineExceeded:  context.DeadlineExceeded,
	codes.InvalidArgument:   ErrInvalidArgument,
	codes.OutOfRange:        ErrInvalidArgument,
	codes.PermissionDenied:  ErrPermissionDenied,
	codes.ResourceExhausted: ErrOverloaded,
	codes.Unauthenticated:   ErrUnauthenticated,
	codes.Unavailable:       ErrUnavailable,
	codes.Unimplemented:     errors.ErrUnsupported,
}

func newError(failure *transport.Failure) *Error {
	kind, ok := kindsByReason[failure.Reason]
	if !ok {
		kind = kindsByCode[failure.Code]
	}
	return &Error{
		Reason:     failure.Reason,
		RetryAfter: failure.RetryAfter,
		AboutKey:   failure.Source.GetAboutKey(),
		HTTPStatus: int(failure.Source.GetHttpStatus()),
		Location:   failure.Source.GetLocation(),
		Nodes:      failure.Nodes,
		message:    failure.Message,
		kind:       kind,
		cause:      failure.Cause,
		timedOut:   failure.Code == codes.DeadlineExceeded || failure.Cause == context.DeadlineExceeded,
	}
}

// errorOf returns nil for nil.
func errorOf(failure *transport.Failure) error {
	if failure == nil {
		return nil
	}
	return newError(failure)
}

// writeErrorOf is errorOf for a Set or a removal.
func writeErrorOf(failure *transport.Failure) error {
	if failure == nil || !failure.MayHaveApplied() {
		return errorOf(failure)
	}
	err := newError(failure)
	err.mayHaveApplied = true
	// The node's message for PARTIAL already says so.
	if failure.Reason != cachepb.ReasonPartial {
		err.message = "outcome unknown: the write may have been applied: " + err.message
	}
	return err
}

// updateErrorOf is errorOf for an atomic operation.
func updateErrorOf(failure *transport.Failure) error {
	if failure == nil || !failure.MayHaveApplied() {
		return errorOf(failure)
	}
	err := newError(failure)
	err.kind = ErrOutcomeUnknown
	if failure.Code == codes.DeadlineExceeded {
		err.cause = context.DeadlineExceeded
	}
	// The node's message for PARTIAL already says so.
	if failure.Reason != cachepb.ReasonPartial {
		err.message = "outcome unknown: the operation may have been applied: " + err.message
	}
	return err
}

func invalidArgument(format string, arguments ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalidArgument, fmt.Sprintf(format, arguments...))
}
