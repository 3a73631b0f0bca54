// The nodes' metrics.

package launch

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// DirectWritesGauge is 1 while a node allows direct writes.
const DirectWritesGauge = "groupcache_direct_writes"

// AwaitCaching waits until the nodes know each other, and serve cached values.
func (n Nodes) AwaitCaching() error {
	if err := n.AwaitGauge(`groupcache_members{state="active"}`, len(n.Admin)); err != nil {
		return err
	}
	return n.AwaitGauge("groupcache_serving_copies", 1)
}

// AwaitGauge waits until a series has this value at every node.
func (n Nodes) AwaitGauge(series string, want int) error {
	return WaitFor(context.Background(), series, func() error {
		for _, address := range n.Admin {
			metrics, err := Scrape(address)
			if err != nil {
				return err
			}
			if metrics[series] != float64(want) {
				return fmt.Errorf("it is %v at %s", metrics[series], address)
			}
		}
		return nil
	})
}

// Scrape returns the value of each series.
func Scrape(address string) (map[string]float64, error) {
	response, err := http.Get("http://" + address + "/metrics")
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the metrics of %s: %s", address, response.Status)
	}
	text, err := io.ReadAll(response.Body)
	metrics := make(map[string]float64)
	for line := range strings.SplitSeq(string(text), "\n") {
		series, rest, _ := strings.Cut(line, " ")
		if number, err := strconv.ParseFloat(rest, 64); err == nil {
			metrics[series] = number
		}
	}
	return metrics, err
}
