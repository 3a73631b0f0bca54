// The addresses, files and flags of a cluster's nodes.

package launch

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	seeds = 3
	zones = 3
)

// Membership is how nodes find each other.
type Membership int

const (
	// Static nodes get a list of all members.
	Static Membership = iota
	// Joined nodes use --join.
	Joined
)

// Nodes has each node's addresses.
type Nodes struct {
	Data  []string
	Redis []string
	Admin []string

	cluster    []string
	configFile string
	keyFile    string
}

// PrepareNodes writes the nodes' files to the directory, and allocates their ports. Client ports are on clientHost.
func PrepareNodes(count int, clientHost, directory, config string) (Nodes, error) {
	public, err := FreeAddresses(clientHost, 2*count)
	if err != nil {
		return Nodes{}, err
	}
	private, err := FreeAddresses(Loopback, 2*count)
	if err != nil {
		return Nodes{}, err
	}
	n := Nodes{
		Data:       public[:count],
		Redis:      public[count:],
		Admin:      private[:count],
		cluster:    private[count:],
		configFile: filepath.Join(directory, "cache.yaml"),
		keyFile:    filepath.Join(directory, "shared.key"),
	}
	return n, errors.Join(
		os.WriteFile(n.configFile, []byte(config), 0o600),
		os.WriteFile(n.keyFile, []byte(rand.Text()), 0o600),
	)
}

// Flags returns the arguments of one node.
func (n Nodes) Flags(index int, membership Membership) []string {
	flags := []string{
		"--name=" + nodeName(index), "--config=" + n.configFile,
		"--data-address=" + n.Data[index], "--redis-address=" + n.Redis[index],
		"--cluster-address=" + n.cluster[index], "--admin-address=" + n.Admin[index],
	}
	if membership == Joined {
		join := strings.Join(n.cluster[:min(seeds, len(n.cluster))], ",")
		return append(flags, "--join="+join, "--key-file="+n.keyFile)
	}
	var members []string
	for i, address := range n.cluster {
		members = append(members, nodeName(i)+"="+address)
	}
	return append(flags, "--members="+strings.Join(members, ","))
}

// Start runs the nodes in three zones, each with these further flags.
func (n Nodes) Start(binary string, membership Membership, flags ...string) (Servers, error) {
	var servers Servers
	for i := range n.Data {
		own := []string{fmt.Sprint("--zone=zone-", i%zones), fmt.Sprint("--machine=machine-", i), "--log=error"}
		if err := servers.Start(binary, slices.Concat(n.Flags(i, membership), own, flags)...); err != nil {
			return nil, err
		}
	}
	return servers, nil
}

func nodeName(index int) string {
	return fmt.Sprint("cache-", index)
}
