// Calls with this project's Go client.

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"strings"

	groupcache "groupcache.example/client/go"
)

type goClient struct {
	client *groupcache.Client
	group  *groupcache.Group[[]byte]
}

func newGoClient(addresses []string, config *tls.Config, group string) (client, error) {
	c, err := groupcache.New(groupcache.Config{Address: strings.Join(addresses, ","), TLS: config})
	if err != nil {
		return nil, err
	}
	return goClient{client: c, group: groupcache.NewGroup(c, group, groupcache.Bytes())}, nil
}

func (c goClient) call(r request) outcome {
	ctx, cancel := context.WithDeadline(context.Background(), r.deadline)
	defer cancel()
	var value []byte
	var err error
	if r.operation == remove {
		err = c.group.Remove(ctx, r.key)
	} else {
		value, err = c.group.Get(ctx, r.key)
	}
	switch {
	case err == nil:
		return checkValue(r, value)
	case errors.Is(err, context.DeadlineExceeded):
		return timedOut
	case errors.Is(err, groupcache.ErrOverloaded):
		return "overloaded"
	case errors.Is(err, groupcache.ErrUnavailable):
		return "unavailable"
	case errors.Is(err, groupcache.ErrLoader):
		return "loader-failed"
	case errors.Is(err, groupcache.ErrPartial):
		return "partial"
	default:
		return outcome(err.Error())
	}
}

func (c goClient) close() {
	c.client.Close()
}
