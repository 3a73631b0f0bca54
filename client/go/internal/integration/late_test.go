// Getters that outlast the load timeout, and values that are too large.

//go:build linux

package integration

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/mailgun"
)

func TestALateResultReachesItsCallerAndIsCachedUnlessItWasRemoved(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, "")
	client := c.connect(groupcache.Config{})
	hasty := groupcache.NewGroup(client, "hasty", groupcache.String())
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()

	mailgun.SetClient(client)
	library := mailgun.NewGroup("hasty", 1<<20, mailgun.GetterFunc(func(ctx context.Context, key string, to mailgun.Sink) error {
		value, err := c.source.getter(ctx, key)
		if err != nil {
			return err
		}
		return to.SetString(value.Value, time.Time{})
	}))
	defer mailgun.DeregisterGroup("hasty")
	reads := map[string]func(key string) (string, error){
		"one": func(key string) (string, error) { return hasty.GetOrLoad(ctx, key, c.source.getter) },
		"many": func(key string) (string, error) {
			values, err := hasty.GetOrLoadMany(ctx, []string{key}, func(ctx context.Context, _ []string) (map[string]loaded, error) {
				value, err := c.source.getter(ctx, key)
				return map[string]loaded{key: value}, err
			})
			return values[key], err
		},
		"mailgun": func(key string) (string, error) {
			var value string
			err := library.Get(t.Context(), key, mailgun.StringSink(&value))
			return value, err
		},
	}
	gets := make(map[string]<-chan outcome[string])
	var releases []func()
	var timeouts []<-chan outcome[string]
	for name, read := range reads {
		for _, key := range []string{name + " kept", name + " removed"} {
			releases = append(releases, c.source.hold(key))
			gets[key] = inBackground(func() (string, error) { return read(key) })
			waitFor(t, "the getter", func() bool { return c.source.loadsOf(key) == 1 })
			// A Get without a getter shares the load, and so ends with its timeout.
			timeouts = append(timeouts, inBackground(func() (string, error) { return hasty.Get(ctx, key) }))
		}
	}
	for _, shared := range timeouts {
		(<-shared).fails(t, groupcache.ErrLoader)
	}
	for name := range reads {
		ok(t, hasty.Remove(ctx, name+" removed"))
	}
	for _, release := range releases {
		release()
	}
	for key, get := range gets {
		(<-get).returns(t, key+"#1")
	}
	for name, read := range reads {
		waitFor(t, "the late result", func() bool { return call(hasty.Get(ctx, name+" kept")).err == nil })
		call(read(name+" kept")).returns(t, name+" kept#1")
		call(read(name+" removed")).returns(t, name+" removed#2")
	}
}

func TestAValueThatIsTooLargeToCacheIsLoggedOnce(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	client := startClusterWith(t, 1, strings.Replace(configuration, "name: stale, maxBytes: 16Mi", "name: stale, maxBytes: 64Mi, maxValueBytes: 2Mi", 1)).
		connect(groupcache.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	roomy := groupcache.NewGroup(client, "stale", groupcache.String())
	call(roomy.GetOrLoad(t.Context(), "kept", returning(loaded{Value: valueOfSize(1<<20 + 1)}, nil))).succeeds(t)
	load := func(key string, value loaded) {
		call(rowsOf(client).GetOrLoad(t.Context(), key, returning(value, nil))).returns(t, value.Value)
	}
	load("fits", loaded{Value: valueOfSize(1 << 20)})
	load("unwanted", loaded{Value: valueOfSize(1<<20 + 1), TTL: -1})
	load("image", loaded{Value: valueOfSize(1<<20 + 1)})
	load("image", loaded{Value: valueOfSize(1<<20 + 1)})
	client.Close()
	equal(t, strings.Count(log.String(), "maxValueBytes"), 1)
	equal(t, strings.Contains(log.String(), `image\" has 1048577 bytes`), true)
}
