// Unary calls with grpc-go, as a generated client makes them.

package main

import (
	"context"
	"crypto/tls"
	"math/rand/v2"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

type grpcClient struct {
	group string
	// connections is ordered by server.
	connections []*grpc.ClientConn
}

func newGRPCClient(addresses []string, config *tls.Config, group string) (client, error) {
	security := insecure.NewCredentials()
	if config != nil {
		security = credentials.NewTLS(config)
	}
	c := &grpcClient{group: group}
	for _, address := range addresses {
		for range sharedConnections {
			conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(security), grpc.WithNoProxy())
			if err != nil {
				c.close()
				return nil, err
			}
			c.connections = append(c.connections, conn)
		}
	}
	return c, nil
}

// call needs no generated code: both requests have the group in field 1 and the key in field 2, and GetResponse has the
// value in field 1, like BytesValue.
func (c *grpcClient) call(r request) outcome {
	fields := protowire.AppendTag(nil, 1, protowire.BytesType)
	fields = protowire.AppendString(fields, c.group)
	fields = protowire.AppendTag(fields, 2, protowire.BytesType)
	fields = protowire.AppendString(fields, r.key)
	message := new(emptypb.Empty)
	message.ProtoReflect().SetUnknown(fields)

	method := "/groupcache.v1.CacheService/Get"
	if r.operation == remove {
		method = "/groupcache.v1.CacheService/Remove"
	}
	ctx, cancel := context.WithDeadline(context.Background(), r.deadline)
	defer cancel()
	conn := c.connections[r.server*sharedConnections+rand.IntN(sharedConnections)]
	response := new(wrapperspb.BytesValue)
	switch code := status.Code(conn.Invoke(ctx, method, message, response)); code {
	case codes.OK:
		return checkValue(r, response.Value)
	case codes.DeadlineExceeded:
		return timedOut
	default:
		return outcome(code.String())
	}
}

func (c *grpcClient) close() {
	for _, conn := range c.connections {
		conn.Close()
	}
}
