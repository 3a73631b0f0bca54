// A client of the Redis port, which sends the keys of a call as one pipeline or one MGET.

package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
)

// An errorReply leaves the connection usable.
type errorReply struct{ error }

type redisClient struct {
	job        *job
	address    string
	tls        *tls.Config
	connection net.Conn
	reader     *bufio.Reader
}

func (c *redisClient) call(ctx context.Context, operation string, keys []string) []error {
	results, err := c.exchange(ctx, operation, keys)
	if err != nil && c.connection != nil {
		c.connection.Close()
		c.connection = nil
	}
	for len(results) < len(keys) {
		results = append(results, err)
	}
	return results
}

// exchange returns the results up to the first error that ends the call.
func (c *redisClient) exchange(ctx context.Context, operation string, keys []string) ([]error, error) {
	if err := c.connect(ctx); err != nil {
		return nil, err
	}
	deadline, _ := ctx.Deadline()
	c.connection.SetDeadline(deadline)
	if c.job.Client == "RedisPipe" {
		// As `redis-cli --pipe`, it reads while it writes. If a write fails, so does a read.
		go c.send(c.connection, operation, keys)
	} else if err := c.send(c.connection, operation, keys); err != nil {
		return nil, err
	}
	if operation == "GetMany" {
		if _, err := c.readLine(); err != nil {
			return nil, err
		}
	}
	var results []error
	for _, key := range keys {
		value, err := c.readValue()
		if err != nil && !errors.As(err, new(errorReply)) {
			return results, err
		}
		if err == nil && operation != "Set" {
			err = checkValue(key, value)
		}
		results = append(results, err)
	}
	return results, nil
}

func (c *redisClient) connect(ctx context.Context) error {
	if c.connection != nil {
		return nil
	}
	dial := new(net.Dialer).DialContext
	if c.tls != nil {
		dial = (&tls.Dialer{Config: c.tls}).DialContext
	}
	connection, err := dial(ctx, "tcp", c.address)
	if err != nil {
		return err
	}
	c.connection = connection
	c.reader = bufio.NewReader(connection)
	return nil
}

func (c *redisClient) send(connection net.Conn, operation string, keys []string) error {
	// It keeps its first error for Flush.
	writer := bufio.NewWriterSize(connection, 16<<10)
	if operation == "GetMany" {
		fmt.Fprintf(writer, "*%d\r\n$4\r\nMGET\r\n", 1+len(keys))
	}
	for _, key := range keys {
		name := []byte(c.job.Group + ":" + key)
		switch operation {
		case "GetMany":
			writeStrings(writer, name)
		case "Get":
			writer.WriteString("*2\r\n")
			writeStrings(writer, []byte("GET"), name)
		case "Set":
			writer.WriteString("*3\r\n")
			writeStrings(writer, []byte("SET"), name, valueOf(key))
		default:
			must(fmt.Errorf("the Redis client has no operation %q", operation))
		}
	}
	return writer.Flush()
}

func writeStrings(writer *bufio.Writer, words ...[]byte) {
	for _, word := range words {
		fmt.Fprintf(writer, "$%d\r\n", len(word))
		writer.Write(word)
		writer.WriteString("\r\n")
	}
}

func (c *redisClient) readLine() (string, error) {
	line, err := c.reader.ReadString('\n')
	if strings.HasPrefix(line, "-") {
		return "", errorReply{errors.New(line[1:])}
	}
	return strings.TrimSpace(line), err
}

// readValue reads a reply, and returns its bytes if it is a bulk string.
func (c *redisClient) readValue() ([]byte, error) {
	line, err := c.readLine()
	if err != nil || line == "+OK" || line == "$-1" {
		return nil, err
	}
	size, err := strconv.Atoi(strings.TrimPrefix(line, "$"))
	if err != nil {
		return nil, fmt.Errorf("%w: the reply %q", errWrongValue, line)
	}
	value := make([]byte, size+len("\r\n"))
	_, err = io.ReadFull(c.reader, value)
	return value[:size], err
}
