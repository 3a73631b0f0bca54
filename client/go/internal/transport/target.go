// Parses addresses.

package transport

import (
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

const defaultPort = "8080"

// target is a host name or an IP address, with a port.
type target struct {
	host  string
	port  string
	https bool
}

func parseTarget(address string) (target, error) {
	address = strings.TrimSpace(address)
	t := target{port: defaultPort, https: strings.HasPrefix(address, "https://")}
	for _, scheme := range []string{"dns:///", "http://", "https://"} {
		address = strings.TrimPrefix(address, scheme)
	}
	address = strings.TrimSuffix(address, "/")
	if strings.ContainsAny(address, "/@? ") {
		return t, errors.New("unexpected path or unknown scheme")
	}
	t.host = strings.Trim(address, "[]")
	if !t.isIP() && strings.Contains(address, ":") {
		var err error
		if t.host, t.port, err = net.SplitHostPort(address); err != nil {
			return t, err
		}
	}
	if port, err := strconv.ParseUint(t.port, 10, 16); err != nil || port == 0 {
		return t, errors.New("the port must be a number from 1 to 65535")
	}
	// Some resolvers read "8080" as an IP address.
	if !t.isIP() && strings.Trim(t.host, "0123456789.") == "" {
		return t, errors.New("missing or invalid host")
	}
	return t, nil
}

func (t target) isIP() bool {
	_, err := netip.ParseAddr(t.host)
	return err == nil
}

// authority returns the name by which proxies route, and which the certificate must have.
func (t target) authority(secure bool) string {
	schemePort := ":80"
	if secure {
		schemePort = ":443"
	}
	return strings.TrimSuffix(net.JoinHostPort(t.host, t.port), schemePort)
}
