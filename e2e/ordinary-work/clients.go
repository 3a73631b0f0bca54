// The clients of the data port: net/http, grpc-go without a retry policy, and the client library.

package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/wrapperspb"
	groupcache "groupcache.example/client/go"
)

// A unaryClient makes a call with one key. Only a Get returns a value.
type unaryClient func(ctx context.Context, operation, key string) ([]byte, error)

func (j *job) newClient(address string, config *tls.Config) client {
	if j.Operation == "GetMany" && j.Client != "Redis" {
		return j.newBatchClient(address, config)
	}
	var unary unaryClient
	switch j.Client {
	case "Redis", "RedisPipe":
		return (&redisClient{job: j, address: address, tls: config}).call
	case "Http", "HttpWithoutKeepAlive":
		unary = j.newHTTPClient(address, config)
	case "Grpc":
		unary = j.newGRPCClient(address, config)
	case "Go":
		unary = j.newLibraryClient(config)
	default:
		log.Fatalf("there is no client %q", j.Client)
	}
	return func(ctx context.Context, operation string, keys []string) []error {
		value, err := unary(ctx, operation, keys[0])
		if err == nil && operation == "Get" {
			err = checkValue(keys[0], value)
		}
		return []error{err}
	}
}

func (j *job) newHTTPClient(address string, config *tls.Config) unaryClient {
	transport := &http.Transport{TLSClientConfig: config, DisableKeepAlives: j.Client == "HttpWithoutKeepAlive"}
	scheme := "http"
	if config != nil {
		scheme = "https"
	}
	methods := map[string]string{"Get": http.MethodGet, "Set": http.MethodPut, "Remove": http.MethodDelete}
	return func(ctx context.Context, operation, key string) ([]byte, error) {
		var body io.Reader
		if operation == "Set" {
			body = bytes.NewReader(valueOf(key))
		}
		url := fmt.Sprintf("%s://%s/v1/groups/%s/keys/%s", scheme, address, j.Group, key)
		request, err := http.NewRequestWithContext(ctx, methods[operation], url, body)
		must(err)
		response, err := transport.RoundTrip(request)
		if err != nil {
			return nil, err
		}
		defer response.Body.Close()
		value, err := io.ReadAll(response.Body)
		if response.StatusCode == http.StatusNotFound {
			return nil, fmt.Errorf("%w: %s", errWrongValue, value)
		}
		if response.StatusCode >= http.StatusMultipleChoices {
			return nil, fmt.Errorf("%s: %s", response.Status, value)
		}
		return value, err
	}
}

func newChannel(address string, config *tls.Config) *grpc.ClientConn {
	security := insecure.NewCredentials()
	if config != nil {
		security = credentials.NewTLS(config)
	}
	channel, err := grpc.NewClient(address, grpc.WithTransportCredentials(security), grpc.WithNoProxy())
	must(err)
	return channel
}

func (j *job) newGRPCClient(address string, config *tls.Config) unaryClient {
	channel := newChannel(address, config)
	return func(ctx context.Context, operation, key string) ([]byte, error) {
		// The generated messages are internal to the library. The group and a Get's value are both field 1, as in
		// BytesValue, and the key and a Set's value follow.
		fields := protowire.AppendString(protowire.AppendTag(nil, 2, protowire.BytesType), key)
		if operation == "Set" {
			fields = protowire.AppendBytes(protowire.AppendTag(fields, 3, protowire.BytesType), valueOf(key))
		}
		request := wrapperspb.Bytes([]byte(j.Group))
		request.ProtoReflect().SetUnknown(fields)
		response := new(wrapperspb.BytesValue)
		err := channel.Invoke(ctx, "/groupcache.v1.CacheService/"+operation, request, response)
		return response.Value, err
	}
}

func (j *job) newLibraryGroup(config *tls.Config) *groupcache.Group[[]byte] {
	library, err := groupcache.New(groupcache.Config{
		Address:      strings.Join(j.Addresses, ","),
		TLS:          config,
		ReadTimeout:  j.deadline(),
		WriteTimeout: j.deadline(),
	})
	must(err)
	ctx, cancel := context.WithTimeout(context.Background(), j.deadline())
	defer cancel()
	must(library.Ready(ctx))
	return groupcache.NewGroup(library, j.Group, groupcache.Bytes())
}

func (j *job) newLibraryClient(config *tls.Config) unaryClient {
	group := j.newLibraryGroup(config)
	return func(ctx context.Context, operation, key string) ([]byte, error) {
		switch operation {
		case "Set":
			return nil, group.Set(ctx, key, valueOf(key))
		case "Remove":
			return nil, group.Remove(ctx, key)
		default:
			return group.Get(ctx, key)
		}
	}
}
