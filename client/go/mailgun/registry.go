// Package mailgun has the API of github.com/mailgun/groupcache/v2, on top of a cluster. A program changes its import to
//
//	groupcache "groupcache.example/client/go/mailgun"
//
// and calls [Connect] instead of setting up an HTTPPool. Its getters and its calls stay as they are.
//
// Each group must exist in the cluster's configuration, with `loader: Caller`. Without Connect, Gets call their getters, and
// nothing is cached.
package mailgun

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"

	groupcache "groupcache.example/client/go"
)

// Config configures the client. Only Address is required.
type Config = groupcache.Config

// The registry is global, as in the original: programs create groups in the initializers of their variables.
var registry = struct {
	sync.RWMutex
	client *groupcache.Client
	groups map[string]*Group
}{groups: make(map[string]*Group)}

// Connect creates a client, and passes it to [SetClient]. Close it before the program exits, so that no Remove has to
// wait for its lease to expire.
//
// The logger defaults to [slog.Default]: Gets fall back to their getters, so no error would reveal a wrong address.
func Connect(config Config) (*groupcache.Client, error) {
	config.Logger = cmp.Or(config.Logger, slog.Default())
	client, err := groupcache.New(config)
	if err != nil {
		return nil, err
	}
	SetClient(client)
	return client, nil
}

// SetClient makes all existing and future groups use a client, such as that of a fake.
func SetClient(client *groupcache.Client) {
	registry.Lock()
	defer registry.Unlock()
	registry.client = client
	for _, group := range registry.groups {
		group.bind(client)
	}
}

// NewGroup registers a group whose near cache holds up to cacheBytes. With 0 or less, as in the original, this process
// caches nothing, not even in the cluster. It panics if the name is taken or getter is nil.
func NewGroup(name string, cacheBytes int64, getter Getter) *Group {
	if getter == nil {
		panic("nil Getter")
	}
	registry.Lock()
	defer registry.Unlock()
	if registry.groups[name] != nil {
		panic("duplicate registration of group " + name)
	}
	group := newGroup(name, cacheBytes, getter)
	if registry.client != nil {
		group.bind(registry.client)
	}
	registry.groups[name] = group
	return group
}

// GetGroup returns a registered group, or nil.
func GetGroup(name string) *Group {
	registry.RLock()
	defer registry.RUnlock()
	return registry.groups[name]
}

// GetGroups returns all registered groups.
func GetGroups() []*Group {
	registry.RLock()
	defer registry.RUnlock()
	return slices.Collect(maps.Values(registry.groups))
}

// DeregisterGroup frees a name for [NewGroup]. The group's values stay cached.
func DeregisterGroup(name string) {
	registry.Lock()
	defer registry.Unlock()
	delete(registry.groups, name)
}
