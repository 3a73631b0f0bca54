// Maps keys to connections.

package transport

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/placement"
)

// route says where a call should go. The zero value means any node.
type route struct {
	hash uint64
	// The group of a read. Empty for a write, which goes to the owner in any zone.
	readGroup string
	toOwner   bool
	// The key is hot.
	spread bool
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
	// The zone of each member, by name.
	zoneOf map[string]string
	// The client's zone, and the connections to its members.
	zone  placement.Zone
	local []*connection
	// The hashes of the names of the groups that have a copy in each zone.
	zoneGroups []uint64
	// Without connections: since when, and why an attempt to connect has failed, if one has.
	emptySince time.Time
	failure    *Failure
	// Without connections: the last one was closed in order, or cut, while its node still responded.
	reconnecting bool
	// Closed when there is a newer table.
	replaced chan struct{}
}

// newRoutingTable uses the newest membership that any of the nodes has reported.
func newRoutingTable(connections []*connection, zone string) *routingTable {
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
		if compareReports(report, newest) >= 0 {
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
	table.addZones(newest, zone)
	return table
}

// compareReports orders by version.
func compareReports(a, b *cachepb.Owners) int {
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Sequence, b.Sequence))
}

func (t *routingTable) addZones(report *cachepb.Owners, zone string) {
	if len(report.Zones) != len(report.Owners) {
		return
	}
	t.zoneOf = make(map[string]string)
	for i, name := range report.Owners {
		t.zoneOf[name] = report.Zones[i]
	}
	t.zone = placement.NewZone(t.ring, t.zoneOf, zone)
	t.zoneGroups = report.ZoneGroups
	for _, member := range t.zone.Members() {
		if c := t.owners[member]; c != nil {
			t.local = append(t.local, c)
		}
	}
}

func (t *routingTable) readsInZone(to route) bool {
	return len(t.local) > 0 && to.readGroup != "" && slices.Contains(t.zoneGroups, placement.Hash(to.readGroup))
}

// spreadOver returns the connections that share the reads of a hot key.
func (t *routingTable) spreadOver(to route) []*connection {
	if t.readsInZone(to) && !t.zone.IsSmall() {
		return t.local
	}
	return t.connections
}

// preferred returns the key's zone replica or else its owner, if that is connected and is not failed. Otherwise nil.
func (t *routingTable) preferred(to route, failed *connection) *connection {
	if !to.toOwner || len(t.owners) == 0 {
		return nil
	}
	if t.readsInZone(to) {
		if i := t.zone.Replica(to.hash); i >= 0 && t.owners[i] != nil && t.owners[i] != failed {
			return t.owners[i]
		}
	}
	if owner := t.owners[t.ring.Owner(to.hash)]; owner != failed {
		return owner
	}
	return nil
}

// pick returns the connection for a call, or for its retry if failed is not nil. It returns nil if there are none.
func (t *routingTable) pick(to route, failed *connection) *connection {
	if len(t.connections) == 0 {
		return nil
	}
	if to.spread {
		return t.random(t.spreadOver(to), failed)
	}
	if c := t.preferred(to, failed); c != nil {
		return c
	}
	return t.random(t.connections, failed)
}

// random returns one of the candidates. A retry may go to any node instead, and avoids the failed one's zone: a call
// has only one retry, and that whole zone may be down.
func (t *routingTable) random(candidates []*connection, failed *connection) *connection {
	if failed == nil {
		return candidates[rand.N(len(candidates))]
	}
	failedZone := t.zoneOf[failed.owners.Load().Node]
	isInFailedZone := func(c *connection) bool { return failedZone != "" && t.zoneOf[c.owners.Load().Node] == failedZone }
	others := avoiding(t.connections, func(c *connection) bool { return c == failed })
	others = avoiding(others, isInFailedZone)
	return others[rand.N(len(others))]
}

// avoiding leaves out the unwanted connections, unless that leaves none.
func avoiding(connections []*connection, isUnwanted func(*connection) bool) []*connection {
	if rest := slices.DeleteFunc(slices.Clone(connections), isUnwanted); len(rest) > 0 {
		return rest
	}
	return connections
}
