// Routes in a cluster with zones.

package transport

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/placement"
)

// inZones returns a connection for each member. The group "zoned" has a copy in each zone.
func inZones(zones ...string) []*connection {
	var names []string
	for i := range zones {
		names = append(names, fmt.Sprint("cache-", i))
	}
	var nodes []*connection
	for _, name := range names {
		groups := []uint64{placement.Hash("zoned")}
		nodes = append(nodes, reporting(&cachepb.Owners{Node: name, Owners: names, Zones: zones, ZoneGroups: groups}))
	}
	return nodes
}

func readOf(group, key string) route {
	return (&ReadOptions{Group: group}).route(key)
}

// ranked returns indexes in names. Each member is the owner once those before it have left.
func ranked(names []string, key string) []int {
	var order []int
	for rest := names; len(rest) > 0; {
		ring := placement.NewRing(rest)
		owner := ring.Owner(placement.Hash(key))
		order = append(order, slices.Index(names, ring.Names()[owner]))
		rest = slices.Delete(ring.Names(), owner, owner+1)
	}
	return order
}

func TestOnlyReadsOfAZoneGroupGoToTheZoneReplica(t *testing.T) {
	// The rank below which the best member of the zone "a" is a replica.
	for layout, limit := range map[string]int{
		"a,b,c,a,b,c,a,b,c,a,b,c": 12,
		"a,b,b,c,c,c,c,c":         6,
		"b,a,a,c,c,c,c,c":         8,
		"a,a,b,b,b,b,b,b":         8,
		"a,b,b,,,,":               4,
		"b,c,d":                   0,
	} {
		zones := strings.Split(layout, ",")
		nodes := inZones(zones...)
		table := newRoutingTable(nodes, "a")
		for i := range 200 {
			key := fmt.Sprint(i)
			expect := func(what string, got *connection, want int) {
				if got != nodes[want] {
					t.Fatalf("%s: %s of %s goes to %d, not %d", layout, what, key, slices.Index(nodes, got), want)
				}
			}
			order := ranked(nodes[0].owners.Load().Owners, key)
			owner := order[0]
			replica := order[max(0, slices.IndexFunc(order[:limit], func(i int) bool { return zones[i] == "a" }))]
			read := readOf("zoned", key)
			expect("a read", table.pick(read, nil), replica)
			expect("a write", table.pick(routeOf(key), nil), owner)
			expect("another group's read", table.pick(readOf("plain", key), nil), owner)
			expect("a read without a zone", newRoutingTable(nodes, "").pick(read, nil), owner)
			if replica != owner {
				others := slices.Delete(slices.Clone(nodes), replica, replica+1)
				expect("a retry", table.pick(read, nodes[replica]), owner)
				expect("a read without the replica", newRoutingTable(others, "a").pick(read, nil), owner)
			}
		}
	}
}

func TestAHotKeyStaysInTheZoneUnlessThatIsSmallOrHasFailed(t *testing.T) {
	expect := func(nodes []*connection, group string, failed *connection, want ...int) {
		t.Helper()
		table := newRoutingTable(nodes, "a")
		to := readOf(group, "k")
		to.spread = true
		used := make(map[int]bool)
		for range 500 {
			used[slices.Index(nodes, table.pick(to, failed))] = true
		}
		if got := slices.Sorted(maps.Keys(used)); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	even := inZones("a", "b", "a", "b")
	expect(even, "zoned", nil, 0, 2)
	expect(even, "zoned", even[0], 1, 3)
	expect(even, "plain", nil, 0, 1, 2, 3)
	expect(inZones("a", "b", "b", "b", "b"), "zoned", nil, 0, 1, 2, 3, 4)
}
