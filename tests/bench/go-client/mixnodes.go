// The nodes for the mixes, their source and their metrics.

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"

	"groupcache.dev/benchmarks/launch"
)

// The source shares saturated cores with all nodes and callers, so a load can exceed the default timeout.
const mixConfiguration = `
resources: { limits: { memory: 512Mi } }
groups: [{ name: bench, maxBytes: 64Mi, ttlSeconds: 3600 }]
loaders: [{ name: source, timeoutMilliseconds: 10000, http: { url: '%s/{key}' } }]
`

// The calls between nodes for reads and for the membership.
var unrelatedCall = regexp.MustCompile(`call="(fetch|peek|relay|beat|snapshot|announce|follow|describe|list_page)`)

type directWrites int

const (
	// The binary's default. An old release has neither the setting nor the gauge.
	directUnknown directWrites = iota
	directOn
	directOff
)

type nodeSetup struct {
	name   string
	binary string
	direct directWrites
}

func startSource() *httptest.Server {
	return httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(value) }))
}

func (setup nodeSetup) start(count int, directory, sourceURL string) nodeProcesses {
	config := fmt.Sprintf(mixConfiguration, sourceURL)
	if setup.direct == directOff {
		config += "invalidation: { directWrites: Disabled }\n"
	}
	nodes := launchNodes(setup.binary, count, directory, config, launch.Joined)
	check(nodes.AwaitCaching())
	if setup.writesDirectly(nodes) {
		check(nodes.AwaitGauge(launch.DirectWritesGauge, 1))
	}
	return nodes
}

// writesDirectly reports whether the nodes will allow direct writes. Until they do, they broadcast, which costs more.
func (setup nodeSetup) writesDirectly(nodes nodeProcesses) bool {
	if setup.direct != directUnknown {
		return setup.direct == directOn
	}
	_, hasGauge := must(launch.Scrape(nodes.Admin[0]))[launch.DirectWritesGauge]
	return hasGauge
}

func peerCallsOfWrites(admin []string) float64 {
	sum := 0.0
	for _, address := range admin {
		for series, count := range must(launch.Scrape(address)) {
			if strings.HasPrefix(series, "groupcache_peer_requests_total{") && !unrelatedCall.MatchString(series) {
				sum += count
			}
		}
	}
	return sum
}
