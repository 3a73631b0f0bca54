// The errors of the original, and the conversion to them.

package mailgun

import (
	"cmp"
	"errors"
	"os"
	"strings"
	"sync"

	groupcache "groupcache.example/client/go"
)

const (
	// An error is needed only until the node has answered the callers of its load.
	errorsPerGeneration = 4096
	// A node keeps only the start of a getter's message.
	comparedBytes = 256
)

var (
	errNoClient = errors.New("groupcache: no cluster is configured: call Connect or SetClient first")
	errNilSink  = errors.New("groupcache: nil dest Sink")
)

// ErrNotFound means that a key does not exist. Test for it with errors.Is(err, &ErrNotFound{}).
type ErrNotFound struct {
	Msg string
}

func (e *ErrNotFound) Error() string { return e.Msg }

// Is matches any ErrNotFound.
func (e *ErrNotFound) Is(target error) bool {
	_, ok := target.(*ErrNotFound)
	return ok
}

// ErrRemoteCall means that the getter failed in another process, whose load this one has shared.
type ErrRemoteCall struct {
	Msg string
}

func (e *ErrRemoteCall) Error() string { return e.Msg }

// Is matches any ErrRemoteCall.
func (e *ErrRemoteCall) Is(target error) bool {
	_, ok := target.(*ErrRemoteCall)
	return ok
}

// loadTimeout is an ErrRemoteCall that [os.IsTimeout] recognizes.
type loadTimeout struct{ error }

func (loadTimeout) Timeout() bool   { return true }
func (e loadTimeout) Unwrap() error { return e.error }

// getterError marks the error of a getter, which its caller gets unwrapped: programs compare it with ==.
type getterError struct{ error }

// recentErrors has the last error of this process's getter for each key. Only its text crosses the network.
type recentErrors struct {
	mu       sync.Mutex
	current  map[string]error
	previous map[string]error
}

func (r *recentErrors) add(key string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current == nil || len(r.current) == errorsPerGeneration {
		r.previous = r.current
		r.current = make(map[string]error)
	}
	r.current[key] = err
}

func (r *recentErrors) get(key string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return cmp.Or(r.current[key], r.previous[key])
}

// convertError returns recent, which may be nil, if that is the error which the node reports.
func convertError(err, recent error) error {
	if own, ok := errors.AsType[getterError](err); ok {
		return own.error
	}
	wasNotFound := errors.Is(recent, &ErrNotFound{})
	switch {
	case errors.Is(err, groupcache.ErrNotFound):
		if wasNotFound {
			return recent
		}
		return &ErrNotFound{Msg: err.Error()}
	case errors.Is(err, groupcache.ErrLoader):
		if recent != nil && !wasNotFound && quotes(err, recent) {
			return recent
		}
		if os.IsTimeout(err) {
			return loadTimeout{&ErrRemoteCall{Msg: err.Error()}}
		}
		return &ErrRemoteCall{Msg: err.Error()}
	}
	return err
}

// quotes reports whether the node's error has the text of a getter's.
func quotes(reported, own error) bool {
	text := strings.ToValidUTF8(own.Error(), "\uFFFD")
	if len(text) > comparedBytes {
		return strings.Contains(reported.Error(), ": "+text[:comparedBytes])
	}
	return strings.HasSuffix(reported.Error(), ": "+text)
}
