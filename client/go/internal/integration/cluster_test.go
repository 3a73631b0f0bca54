// Runs node processes. Like pods, they have the same ports on different addresses.

//go:build linux

package integration

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	groupcache "groupcache.example/client/go"
)

const serviceName = "cache.test"

const configuration = `
resources: { limits: { memory: 2Gi } }
groups:
  - { name: users, maxBytes: 64Mi, ttlSeconds: 3600 }
  - { name: notes, maxBytes: 64Mi, loader: None, copies: 2, eviction: Allowed }
  - { name: rows, maxBytes: 64Mi, loader: Caller, loadTimeoutMilliseconds: 30000, nearCache: Leased }
  - { name: stale, maxBytes: 16Mi, loader: Caller, ttlSeconds: 600, staleWhileRevalidateSeconds: 600 }
  - { name: hasty, maxBytes: 16Mi, loader: Caller, loadTimeoutMilliseconds: 2000 }
loaders:
  - { name: users, timeoutMilliseconds: 30000, http: { url: '%s/{key}' } }
`

type cluster struct {
	t      testing.TB
	source *source
	nodes  []*node
	port   string
	// The addresses of serviceName.
	records atomic.Pointer[[]string]
}

type node struct {
	t        testing.TB
	ip       string
	readyURL string
	flags    []string
	log      *os.File
	process  *exec.Cmd
}

func startCluster(t testing.TB, size int, moreConfiguration string, flags ...string) *cluster {
	return startClusterWith(t, size, configuration+moreConfiguration, flags...)
}

// startClusterWith takes a whole configuration, in which %s stands for the URL of the source.
func startClusterWith(t testing.TB, size int, configuration string, flags ...string) *cluster {
	c := &cluster{t: t, source: newSource()}
	loader := httptest.NewServer(c.source)
	t.Cleanup(loader.Close)
	file := writeFile(t, t.TempDir(), "cache.yaml", strings.Replace(configuration, "%s", loader.URL, 1))
	subnet := fmt.Sprintf("127.%d.%d.", 1+rand.N(250), rand.N(250))
	ports := freePorts(t, subnet+"1", 3)
	c.port = ports[0]
	var members []string
	for i := range size {
		members = append(members, fmt.Sprintf("cache-%d=%s%d:%s", i, subnet, i+1, ports[1]))
	}
	for i := range size {
		n := &node{t: t, ip: fmt.Sprint(subnet, i+1)}
		n.readyURL = "http://" + n.ip + ":" + ports[2] + "/readyz"
		n.flags = append([]string{
			fmt.Sprint("--name=cache-", i),
			"--members=" + strings.Join(members, ","),
			"--config=" + file,
			"--data-address=" + n.ip + ":" + ports[0],
			"--cluster-address=" + n.ip + ":" + ports[1],
			"--admin-address=" + n.ip + ":" + ports[2],
			"--drain-delay=500ms",
			"--log=warn",
		}, flags...)
		n.log = call(os.Create(filepath.Join(t.TempDir(), "log"))).succeeds(t)
		n.start()
		t.Cleanup(n.cleanUp)
		c.nodes = append(c.nodes, n)
	}
	for _, n := range c.nodes {
		n.awaitReady()
	}
	c.publish(c.nodes...)
	return c
}

// publish sets the addresses of serviceName.
func (c *cluster) publish(nodes ...*node) {
	var ips []string
	for _, n := range nodes {
		ips = append(ips, n.ip)
	}
	c.records.Store(&ips)
}

func (c *cluster) newClient(config groupcache.Config) *groupcache.Client {
	config.Address = cmp.Or(config.Address, serviceName+":"+c.port)
	config.ReadTimeout = cmp.Or(config.ReadTimeout, timeout)
	config.WriteTimeout = timeout
	config.LookupHost = func(context.Context, string) ([]string, error) { return *c.records.Load(), nil }
	client := call(groupcache.New(config)).succeeds(c.t)
	c.t.Cleanup(func() { client.Close() })
	return client
}

// connect returns a client that is connected to all nodes, once they cache what they load.
func (c *cluster) connect(config groupcache.Config) *groupcache.Client {
	client := c.newClient(config)
	awaitConnections(c.t, client, len(c.nodes))
	waitFor(c.t, "the nodes to cache", func() bool {
		users := usersOf(client)
		_, err := users.GetMany(c.t.Context(), numbered("warm", 30))
		return err == nil && users.Stats().Hits == 30
	})
	return client
}

func awaitConnections(t testing.TB, client *groupcache.Client, count int) {
	t.Helper()
	waitFor(t, fmt.Sprint(count, " connections"), func() bool { return client.Stats().Connections == count })
}

func usersOf(client *groupcache.Client) *groupcache.Group[string] {
	return groupcache.NewGroup(client, "users", groupcache.String())
}

func rowsOf(client *groupcache.Client) *groupcache.Group[string] {
	return groupcache.NewGroup(client, "rows", groupcache.String())
}

func notesOf(client *groupcache.Client) *groupcache.Group[string] {
	return groupcache.NewGroup(client, "notes", groupcache.String())
}

func (n *node) start() {
	binary := os.Getenv("GROUPCACHE_NODE")
	if binary == "" {
		n.t.Fatal("set GROUPCACHE_NODE to the path of groupcache-node, or run `cargo xtask test clients`")
	}
	n.process = exec.Command(binary, n.flags...)
	n.process.Stdout = n.log
	n.process.Stderr = n.log
	n.process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	ok(n.t, n.process.Start())
}

func (n *node) awaitReady() {
	waitFor(n.t, n.readyURL, func() bool {
		response, err := http.Get(n.readyURL)
		if err != nil {
			return false
		}
		response.Body.Close()
		return response.StatusCode == http.StatusOK
	})
}

func (n *node) signal(signal syscall.Signal) {
	ok(n.t, n.process.Process.Signal(signal))
}

// stop does nothing if the process has exited.
func (n *node) stop(signal syscall.Signal) {
	n.process.Process.Signal(signal)
	n.process.Wait()
}

func (n *node) cleanUp() {
	n.stop(syscall.SIGKILL)
	n.log.Close()
	if log, _ := os.ReadFile(n.log.Name()); n.t.Failed() {
		n.t.Logf("the end of the log of %s:\n%s", n.ip, log[max(len(log)-1000, 0):])
	}
}

func freePorts(t testing.TB, ip string, count int) []string {
	var ports []string
	for range count {
		listener := call(net.Listen("tcp", ip+":0")).succeeds(t)
		defer listener.Close()
		ports = append(ports, fmt.Sprint(listener.Addr().(*net.TCPAddr).Port))
	}
	return ports
}

func writeFile(t testing.TB, directory, name, text string) string {
	path := filepath.Join(directory, name)
	ok(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}
