// The errors of the original, and the conversion to them.

package mailgun

import (
	"errors"

	groupcache "groupcache.example/client/go"
)

var errNilSink = errors.New("groupcache: nil dest Sink")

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

// ErrRemoteCall means that a load has failed without an error of the getter, as when that panics.
type ErrRemoteCall struct {
	Msg string
}

func (e *ErrRemoteCall) Error() string { return e.Msg }

// Is matches any ErrRemoteCall.
func (e *ErrRemoteCall) Is(target error) bool {
	_, ok := target.(*ErrRemoteCall)
	return ok
}

// getterError marks the error of a getter, which its caller gets unwrapped: programs compare it with ==.
type getterError struct{ error }

func convertError(err error) error {
	if own, ok := errors.AsType[getterError](err); ok {
		return own.error
	}
	switch {
	case errors.Is(err, groupcache.ErrNotFound):
		return &ErrNotFound{Msg: err.Error()}
	case errors.Is(err, groupcache.ErrLoader):
		return &ErrRemoteCall{Msg: err.Error()}
	}
	return err
}
