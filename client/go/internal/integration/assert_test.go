// Assertions.

//go:build linux

package integration

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"
)

// Long enough for a debug build on a busy machine.
const timeout = time.Minute

func ok(t testing.TB, err error) {
	t.Helper()
	is(t, err, nil)
}

func is(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got the error %v, want %v", err, want)
	}
}

func equal[T any](t testing.TB, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %.300s, want %.300s", fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want))
	}
}

// outcome holds both results of a call, as in call(group.Get(ctx, key)).returns(t, "value").
type outcome[T any] struct {
	value T
	err   error
}

func call[T any](value T, err error) outcome[T] {
	return outcome[T]{value, err}
}

func (o outcome[T]) succeeds(t testing.TB) T {
	t.Helper()
	ok(t, o.err)
	return o.value
}

func (o outcome[T]) returns(t testing.TB, want T) {
	t.Helper()
	equal(t, o.succeeds(t), want)
}

func (o outcome[T]) fails(t testing.TB, want error) {
	t.Helper()
	is(t, o.err, want)
}

func inBackground[T any](f func() (T, error)) <-chan outcome[T] {
	done := make(chan outcome[T], 1)
	go func() { done <- call(f()) }()
	return done
}

func waitFor(t testing.TB, what string, condition func() bool) {
	t.Helper()
	for start := time.Now(); !condition(); time.Sleep(20 * time.Millisecond) {
		if time.Since(start) > timeout {
			t.Fatal("timed out waiting for", what)
		}
	}
}

func numbered(prefix string, count int) []string {
	keys := make([]string, count)
	for i := range keys {
		keys[i] = fmt.Sprint(prefix, i)
	}
	return keys
}
