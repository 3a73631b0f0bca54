// Maps keys to connections.

package transport

import (
	"cmp"
	"math/rand/v2"
	"time"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/placement"
)

// route says where a call should go. The zero value means any node.
type route struct {
	toOwner bool
	hash    uint64
	// The call can do without a node, so it does not wait long for one.
	hasFallback bool
}

func routeOf(key string) route {
	return route{toOwner: key != "", hash: placement.Hash(key)}
}

// routingTable is an immutable snapshot of the usable connections.
type routingTable struct {
	connections []*connection
	ring        placement.Ring
	// For each member of the ring, its connection or nil.
	owners []*connection
	// Without connections: since when, and why an attempt to connect has failed, if one has.
	emptySince time.Time
	failure    *Failure
	// Without connections: the last one was closed in order, or cut, while its node still responded.
	reconnecting bool
	// Closed when there is a newer table.
	replaced chan struct{}
}

// newRoutingTable uses the newest membership that any of the nodes has reported.
func newRoutingTable(connections []*connection) *routingTable {
	table := &routingTable{replaced: make(chan struct{})}
	byName := make(map[string]*connection)
	newest := new(cachepb.Owners)
	for _, c := range connections {
		report := c.owners.Load()
		if report.Node == "" {
			continue
		}
		table.connections = append(table.connections, c)
		byName[report.Node] = c
		if cmp.Or(cmp.Compare(report.Epoch, newest.Epoch), cmp.Compare(report.Sequence, newest.Sequence)) >= 0 {
			newest = report
		}
	}
	// Nodes that have no membership yet are the last resort. They can tell the caller so.
	if len(table.connections) == 0 {
		table.connections = connections
	}
	table.ring = placement.NewRing(newest.Owners)
	for _, name := range table.ring.Names() {
		table.owners = append(table.owners, byName[name])
	}
	return table
}

// owner returns nil if the owner is unknown or not connected.
func (t *routingTable) owner(to route) *connection {
	if !to.toOwner || len(t.owners) == 0 {
		return nil
	}
	return t.owners[t.ring.Owner(to.hash)]
}

// pick prefers the owner, and then any connection other than failed. It returns nil if there are none.
func (t *routingTable) pick(to route, failed *connection) *connection {
	if owner := t.owner(to); owner != nil && owner != failed {
		return owner
	}
	if len(t.connections) == 0 {
		return nil
	}
	i := rand.N(len(t.connections))
	if t.connections[i] == failed {
		i = (i + 1) % len(t.connections)
	}
	return t.connections[i]
}
