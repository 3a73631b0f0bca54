// Ports for servers that start later.

package launch

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
)

// Loopback is the usual host of a server.
const Loopback = "127.0.0.1"

// A connection could take an ephemeral port before the server listens on it.
const firstEphemeralPort = 32_768

// The Rust tests use lower ports. The random start keeps concurrent runs apart.
var nextPort = 30_000 + rand.IntN(1_000)

// FreeAddresses returns each port only once. It is not safe for concurrent use.
func FreeAddresses(host string, count int) ([]string, error) {
	var addresses []string
	for ; len(addresses) < count; nextPort++ {
		if nextPort >= firstEphemeralPort {
			return nil, fmt.Errorf("%s does not have %d free ports", host, count)
		}
		address := net.JoinHostPort(host, strconv.Itoa(nextPort))
		if listener, err := net.Listen("tcp", address); err == nil {
			listener.Close()
			addresses = append(addresses, address)
		}
	}
	return addresses, nil
}
