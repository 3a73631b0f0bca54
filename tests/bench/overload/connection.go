// A TCP or TLS connection.

package main

import (
	"bufio"
	"crypto/tls"
	"net"
	"time"
)

type connection struct {
	net.Conn
	reader *bufio.Reader
}

// dial leaves the deadline set. With a TLS configuration, the first read or write performs the handshake.
func dial(address string, config *tls.Config, deadline time.Time) (*connection, error) {
	dialer := net.Dialer{Deadline: deadline, KeepAlive: -1}
	conn, err := dialer.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	if err := conn.SetDeadline(deadline); err != nil {
		conn.Close()
		return nil, err
	}
	if config != nil {
		conn = tls.Client(conn, config)
	}
	return &connection{Conn: conn, reader: bufio.NewReader(conn)}, nil
}
