// Builds with different types share a group of JSON values.

//go:build linux

package integration

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	groupcache "groupcache.example/client/go"
)

type oldUser struct{ Name string }

type newUser struct {
	Name    string
	Blocked bool
}

type sparseUser struct {
	Name    string
	Blocked bool `json:",omitempty"`
}

func getterOf[V any](value V) groupcache.Getter[V] {
	return func(context.Context, string) (groupcache.Loaded[V], error) {
		return groupcache.Loaded[V]{Value: value}, nil
	}
}

// expectJSON reads a key in each way, while the source has the value current.
func expectJSON[V any](t *testing.T, client *groupcache.Client, key string, current, want V) {
	t.Helper()
	rows := groupcache.NewGroup(client, "rows", groupcache.JSON[V]()).WithNearCache(nearBytes)
	call(rows.GetOrLoad(t.Context(), key, getterOf(current))).returns(t, want)
	equal(t, call(rows.GetOrLoadEntry(t.Context(), key, getterOf(current))).succeeds(t).Value, want)
	many := func(context.Context, []string) (map[string]groupcache.Loaded[V], error) {
		return map[string]groupcache.Loaded[V]{key: {Value: current}}, nil
	}
	call(rows.GetOrLoadMany(t.Context(), []string{key}, many)).returns(t, map[string]V{key: want})
}

func TestANewFieldIsLoadedAndNotReadAsZero(t *testing.T) {
	t.Parallel()
	client := startCluster(t, 1, "").connect(groupcache.Config{})
	expectJSON(t, client, "old", oldUser{"Ada"}, oldUser{"Ada"})
	// A call without a getter cannot do better.
	rows := groupcache.NewGroup(client, "rows", groupcache.JSON[newUser]())
	entry := call(rows.GetEntry(t.Context(), "old")).succeeds(t)
	equal(t, entry.Value, newUser{Name: "Ada"})
	equal(t, entry.ContentType, "")
	expectJSON(t, client, "old", newUser{"Ada", true}, newUser{"Ada", true})
	expectJSON(t, client, "old", sparseUser{"Ada", true}, sparseUser{"Ada", true})

	// A getter of plain bytes stores no fingerprint.
	call(rowsOf(client).GetOrLoad(t.Context(), "plain", getterOf(`{"Name":"Ada"}`))).succeeds(t)
	expectJSON(t, client, "plain", oldUser{}, oldUser{"Ada"})
	expectJSON(t, client, "plain", newUser{"Ada", true}, newUser{"Ada", true})

	expectJSON(t, client, "new", sparseUser{Name: "Ada"}, sparseUser{Name: "Ada"})
	expectJSON(t, client, "new", sparseUser{}, sparseUser{Name: "Ada"})
	expectJSON(t, client, "new", oldUser{}, oldUser{"Ada"})
	call(rowsOf(client).Get(t.Context(), "new")).returns(t, `{"Name":"Ada"}`)

	ok(t, rowsOf(client).Set(t.Context(), "typed", `{"Name":"Ada"}`, groupcache.WithContentType("application/json")))
	expectJSON(t, client, "typed", newUser{}, newUser{Name: "Ada"})

	python := groupcache.WithContentType("application/octet-stream;pyfields=0")
	ok(t, rowsOf(client).Set(t.Context(), "python", `{"Name":"Ada"}`, python))
	expectJSON(t, client, "python", newUser{"Ada", true}, newUser{"Ada", true})
}

type account struct {
	Name    string
	isAdmin bool
	memo    string `groupcache:"transient"`
}

func TestAValueThatJSONWouldChangeIsReturnedButNotCached(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	client := startCluster(t, 1, "").connect(groupcache.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	rows := groupcache.NewGroup(client, "rows", groupcache.JSON[account]())
	admin := account{Name: "Ada", isAdmin: true}
	expectJSON(t, client, "loaded", admin, admin)
	call(rows.Get(t.Context(), "loaded")).fails(t, groupcache.ErrNotFound)

	ok(t, rows.Set(t.Context(), "set", admin))
	equal(t, rows.Stats().LossyValues, 1)
	expectJSON(t, client, "set", admin, admin)

	expectJSON(t, client, "preserved", account{Name: "Bob", memo: "m"}, account{Name: "Bob"})
	call(rows.Get(t.Context(), "preserved")).returns(t, account{Name: "Bob"})

	strict := groupcache.NewGroup(client, "rows", groupcache.StrictJSON[account]())
	call(strict.GetOrLoad(t.Context(), "strict", getterOf(admin))).fails(t, groupcache.ErrCodec)
	client.Close()
	equal(t, strings.Count(log.String(), "value.isAdmin"), 1)
}
