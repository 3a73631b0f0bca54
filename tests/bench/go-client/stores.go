// The clients that read and write in the mixes.

package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"

	"github.com/redis/rueidis"

	groupcache "groupcache.example/client/go"
)

type store interface {
	// get caches the key if it is missing.
	get(key string) error
	set(key string) error
	remove(key string) error
	close()
}

func checkValue(data []byte, err error) error {
	if err == nil && !bytes.Equal(data, value) {
		return fmt.Errorf("read the wrong value %q", data)
	}
	return err
}

type goStore struct {
	client *groupcache.Client
	group  *groupcache.Group[[]byte]
}

func newGoStore(addresses []string) store {
	c := connect(strings.Join(addresses, ","))
	waitFor("connections to all nodes", func() error {
		if count := c.Stats().Connections; count < len(addresses) {
			return fmt.Errorf("there are %d", count)
		}
		return nil
	})
	return goStore{client: c, group: groupcache.NewGroup(c, "bench", groupcache.Bytes())}
}

func (s goStore) get(key string) error {
	return checkValue(s.group.Get(context.Background(), key))
}

func (s goStore) set(key string) error {
	return s.group.Set(context.Background(), key, value)
}

func (s goStore) remove(key string) error {
	return s.group.Remove(context.Background(), key)
}

func (s goStore) close() {
	check(s.client.Close())
}

// httpStore sends each request to a random node.
type httpStore struct {
	client    *http.Client
	addresses []string
}

func newHTTPStore(addresses []string) store {
	const connections = 2 * callersPerServer
	transport := &http.Transport{MaxConnsPerHost: connections, MaxIdleConnsPerHost: connections}
	return httpStore{client: &http.Client{Transport: transport}, addresses: addresses}
}

func (s httpStore) url(key string) string {
	return "http://" + s.addresses[rand.N(len(s.addresses))] + "/v1/groups/bench/keys/" + key
}

func (s httpStore) get(key string) error {
	return checkValue(request(s.client, http.MethodGet, s.url(key), nil))
}

func (s httpStore) set(key string) error {
	_, err := request(s.client, http.MethodPut, s.url(key), value)
	return err
}

func (s httpStore) remove(key string) error {
	_, err := request(s.client, http.MethodDelete, s.url(key), nil)
	return err
}

func (s httpStore) close() {
	s.client.CloseIdleConnections()
}

func request(c *http.Client, method, url string, body []byte) ([]byte, error) {
	r := must(http.NewRequest(method, url, bytes.NewReader(body)))
	// The pool dials spare connections, which a node closes if they stay unused. With this entry, which is not sent,
	// net/http also resends a write that races with the close.
	r.Header["Idempotency-Key"] = nil
	response, err := c.Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%s %s: %s: %s", method, url, response.Status, data)
	}
	return data, err
}

type redisStore struct {
	client rueidis.Client
}

func newRedisStore(addresses []string) store {
	return redisStore{client: must(rueidis.NewClient(rueidis.ClientOption{InitAddress: addresses, DisableCache: true}))}
}

func (s redisStore) get(key string) error {
	data, err := s.client.Do(context.Background(), s.client.B().Get().Key(key).Build()).AsBytes()
	if rueidis.IsRedisNil(err) {
		return s.set(key)
	}
	return checkValue(data, err)
}

func (s redisStore) set(key string) error {
	command := s.client.B().Set().Key(key).Value(rueidis.BinaryString(value)).ExSeconds(3600).Build()
	return s.client.Do(context.Background(), command).Error()
}

func (s redisStore) remove(key string) error {
	return s.client.Do(context.Background(), s.client.B().Del().Key(key).Build()).Error()
}

func (s redisStore) close() {
	s.client.Close()
}
