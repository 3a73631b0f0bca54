// Package library lets the package mailgun select the rules of the groupcache libraries, which the client does not export.
package library

import (
	"context"
	"reflect"
)

// Codec converts nothing. A handle with this codec runs its getters as the libraries do.
type Codec struct{}

// Marshal returns its argument.
func (Codec) Marshal(value []byte) ([]byte, error) { return value, nil }

// Unmarshal returns its argument.
func (Codec) Unmarshal(data []byte) ([]byte, error) { return data, nil }

// Context is what the getters of such a handle receive.
type Context struct {
	context.Context
	// Caller is the context of the call.
	Caller context.Context
}

// ForProgram returns the context for the program's own getter.
func (c *Context) ForProgram() context.Context {
	if HasOwnType(c.Caller) {
		return c.Caller
	}
	return c.Context
}

// HasOwnType reports whether a getter could assert the type of a context, which a derived one would not have.
func HasOwnType(ctx context.Context) bool {
	t := reflect.TypeOf(ctx)
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t.PkgPath() != "context"
}
