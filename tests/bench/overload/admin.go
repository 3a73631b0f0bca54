// Clients of the admin port: the kubelet's probes, and scrapes.

package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"groupcache.dev/benchmarks/launch"
)

// The kubelet opens a connection for each probe.
var adminTransport = &http.Transport{DisableKeepAlives: true}

func fetch(address, path string, timeout time.Duration) (string, error) {
	c := http.Client{Transport: adminTransport, Timeout: timeout}
	response, err := c.Get("http://" + address + path)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s%s returned %s", address, path, response.Status)
	}
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

type kubelet struct {
	failures atomic.Int64
}

// startKubelet sends the readiness and liveness probes that the operator configures, until ctx ends.
func startKubelet(ctx context.Context, addresses []string) *kubelet {
	k := new(kubelet)
	for _, address := range addresses {
		go k.probe(ctx, address, "/readyz", 2*time.Second, 2*time.Second)
		go k.probe(ctx, address, "/healthz", 10*time.Second, 5*time.Second)
	}
	return k
}

func (k *kubelet) probe(ctx context.Context, address, path string, period, timeout time.Duration) {
	for next := time.Now(); launch.Sleep(ctx, time.Until(next)) == nil; next = next.Add(period) {
		if _, err := fetch(address, path, timeout); err != nil {
			k.failures.Add(1)
		}
	}
}

// metrics has each series, summed over the nodes.
type metrics map[string]float64

// scrapeWhenLeased waits until all nodes hold a read lease, because a node counts an expiry only when it has a new one.
func scrapeWhenLeased(ctx context.Context, addresses []string) (metrics, error) {
	m := make(metrics)
	err := launch.WaitFor(ctx, "the nodes' read leases", func() error {
		clear(m)
		for _, address := range addresses {
			text, err := fetch(address, "/metrics", setupTimeout)
			if err != nil {
				return err
			}
			m.add(text)
		}
		if leased := m.sum("groupcache_serving_copies"); leased < len(addresses) {
			return fmt.Errorf("%d of %d nodes have one", leased, len(addresses))
		}
		return nil
	})
	return m, err
}

func (m metrics) add(exposition string) {
	for line := range strings.SplitSeq(exposition, "\n") {
		space := strings.LastIndexByte(line, ' ')
		if value, err := strconv.ParseFloat(line[space+1:], 64); err == nil && space > 0 && line[0] != '#' {
			m[line[:space]] += value
		}
	}
}

func (m metrics) sum(prefix string) int {
	sum := 0.0
	for series, value := range m {
		if strings.HasPrefix(series, prefix) {
			sum += value
		}
	}
	return int(sum)
}

func (m metrics) expiredLeasesSince(earlier metrics) int {
	expired := 0
	// Release 0.3 has only the second.
	for _, prefix := range []string{"groupcache_suspensions_total", `groupcache_lapses_total{group="` + floodGroup} {
		expired = max(expired, m.sum(prefix)-earlier.sum(prefix))
	}
	return expired
}

func (m metrics) print(words []string) {
	for _, word := range words {
		for _, series := range slices.Sorted(maps.Keys(m)) {
			if m[series] != 0 && strings.Contains(series, word) {
				fmt.Println(series, strconv.FormatFloat(m[series], 'f', -1, 64))
			}
		}
	}
}
