// Tests that need no node. Those of timing run in virtual time.

package groupcache_test

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/reflect/protoregistry"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/groupcachetest"
)

func refuse(context.Context, string, string) (net.Conn, error) {
	return nil, errors.New("no route to the cache")
}

func TestAnInvalidConfigurationIsRejectedWithItsCause(t *testing.T) {
	for cause, config := range map[string]groupcache.Config{
		"invalid address":   {},
		`address " ,"`:      {Address: " ,"},
		"not both":          {Address: "::1", Token: "a", TokenFile: "b"},
		"invalid token":     {Address: "::1", Token: "Bearer a"},
		"reading the token": {Address: "::1", TokenFile: filepath.Join(t.TempDir(), "missing")},
		"negative":          {Address: "::1", ReadTimeout: -1},
	} {
		config.DialContext = refuse
		if _, err := groupcache.New(config); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("got %v, want %q", err, cause)
		}
	}
}

func TestAnInvalidTokenVariableIsNamedButNotShown(t *testing.T) {
	t.Setenv("GROUPCACHE_TOKEN", "Bearer secret")
	_, err := groupcache.New(groupcache.Config{Address: "::1", DialContext: refuse})
	if err == nil || !strings.Contains(err.Error(), "GROUPCACHE_TOKEN") || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v", err)
	}
	// The fake would panic if it read the variable.
	groupcachetest.New().Close()
}

func TestEmptyItemsOfAnAddressListAreIgnored(t *testing.T) {
	for _, address := range []string{"::1,", ",::1", "::1, ,127.0.0.1, "} {
		client, err := groupcache.New(groupcache.Config{Address: address, DialContext: refuse})
		if err != nil {
			t.Fatal(err)
		}
		client.Close()
	}
}

func TestAProgramCanAlsoHaveItsOwnStubs(t *testing.T) {
	_, err := protoregistry.GlobalFiles.FindFileByPath("groupcache/v1/cache.proto")
	if err == nil || protoregistry.GlobalFiles.NumFilesByPackage("groupcache.v1") > 0 {
		t.Fatal("the client has registered the names of cache.proto")
	}
}

func TestCallsWaitOnlyAtTheStartOfAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, err := groupcache.New(groupcache.Config{Address: "::1", DialContext: refuse})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		for _, wait := range []time.Duration{2 * time.Second, 0} {
			start := time.Now()
			_, err := groupcache.NewGroup(client, "g", groupcache.String()).Add(t.Context(), "k", 1)
			explained := errors.Is(err, groupcache.ErrUnavailable) && strings.Contains(err.Error(), "no route")
			if !explained || time.Since(start) != wait {
				t.Errorf("got %v after %v", err, time.Since(start))
			}
		}
	})
}

func TestASlowGetEndsAtItsDeadlineOrWithTheClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := func(ctx context.Context, _ string) (groupcachetest.Value, error) {
			<-ctx.Done()
			return groupcachetest.Value{}, ctx.Err()
		}
		fake := groupcachetest.New(groupcachetest.Group{Name: "g", Loader: hang})
		defer fake.Close()
		expect := func(ctx context.Context, want error, after time.Duration) {
			t.Helper()
			start := time.Now()
			_, err := groupcache.NewGroup(fake.Client(), "g", groupcache.String()).Get(ctx, "k")
			if !errors.Is(err, want) || time.Since(start) != after {
				t.Errorf("got %v after %v, want %v after %v", err, time.Since(start), want, after)
			}
		}
		time.AfterFunc(time.Second, func() { expect(t.Context(), context.DeadlineExceeded, 5*time.Second) })
		expect(context.Background(), context.DeadlineExceeded, 5*time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		expect(ctx, context.DeadlineExceeded, 20*time.Second)
		time.AfterFunc(time.Second, func() { fake.Client().Close() })
		expect(t.Context(), groupcache.ErrClosed, time.Second)
		expect(t.Context(), groupcache.ErrClosed, 0)
		if retries := fake.Client().Stats().Retries; retries > 0 {
			t.Errorf("%d retries: a slow load was taken for a failed node", retries)
		}
	})
}

func TestRetriesStopWhileAllCallsFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := groupcachetest.New(groupcachetest.Group{Name: "g"})
		defer fake.Close()
		group := groupcache.NewGroup(fake.Client(), "g", groupcache.String())
		fake.SetUnavailable(true)
		for range 100 {
			if _, err := group.Get(t.Context(), "k"); !errors.Is(err, groupcache.ErrUnavailable) {
				t.Fatal(err)
			}
		}
		if retries := fake.Client().Stats().Retries; retries != 49 {
			t.Errorf("%d retries", retries)
		}
		fake.SetUnavailable(false)
		if _, err := group.Get(t.Context(), "k"); !errors.Is(err, groupcache.ErrNotFound) {
			t.Fatal(err)
		}
	})
}
