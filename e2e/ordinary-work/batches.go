// GetMany at the data port: with grpc-go, and with the client library.

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
	groupcache "groupcache.example/client/go"
)

func (j *job) newBatchClient(address string, config *tls.Config) client {
	switch j.Client {
	case "Grpc":
		return j.newGRPCBatchClient(address, config)
	case "Go":
		return j.newLibraryBatchClient(config)
	default:
		log.Fatalf("the client %q has no batches", j.Client)
		return nil
	}
}

func (j *job) newGRPCBatchClient(address string, config *tls.Config) client {
	channel := newChannel(address, config)
	return func(ctx context.Context, _ string, keys []string) []error {
		var fields []byte
		for _, key := range keys {
			fields = protowire.AppendString(protowire.AppendTag(fields, 2, protowire.BytesType), key)
		}
		request := wrapperspb.Bytes([]byte(j.Group))
		request.ProtoReflect().SetUnknown(fields)
		response := new(emptypb.Empty)
		if err := channel.Invoke(ctx, "/groupcache.v1.CacheService/GetMany", request, response); err != nil {
			return slices.Repeat([]error{err}, len(keys))
		}
		results := fieldsOf(response.ProtoReflect().GetUnknown(), 1)
		if len(results) != len(keys) {
			return slices.Repeat([]error{fmt.Errorf("%w: %d results", errWrongValue, len(results))}, len(keys))
		}
		outcomes := make([]error, len(keys))
		for i, result := range results {
			outcomes[i] = checkKeyResult(keys[i], result)
		}
		return outcomes
	}
}

// checkKeyResult checks an encoded KeyResult: field 1 is a response with its value in field 1, and field 2 a failure.
func checkKeyResult(key string, result []byte) error {
	if failures := fieldsOf(result, 2); len(failures) > 0 {
		return fmt.Errorf("%s", fieldsOf(failures[0], 2))
	}
	response := slices.Concat(fieldsOf(result, 1)...)
	return checkValue(key, slices.Concat(fieldsOf(response, 1)...))
}

// fieldsOf returns each occurrence of a message's field of bytes.
func fieldsOf(message []byte, wanted protowire.Number) [][]byte {
	var found [][]byte
	for len(message) > 0 {
		number, kind, length := protowire.ConsumeField(message)
		must(protowire.ParseError(length))
		if number == wanted && kind == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(message[protowire.SizeTag(number):])
			found = append(found, value)
		}
		message = message[length:]
	}
	return found
}

func (j *job) newLibraryBatchClient(config *tls.Config) client {
	group := j.newLibraryGroup(config)
	return func(ctx context.Context, _ string, keys []string) []error {
		values, err := group.GetMany(ctx, keys)
		var failed groupcache.KeyErrors
		if err != nil && !errors.As(err, &failed) {
			return slices.Repeat([]error{err}, len(keys))
		}
		outcomes := make([]error, len(keys))
		for i, key := range keys {
			if outcomes[i] = failed[key]; outcomes[i] == nil {
				outcomes[i] = checkValue(key, values[key])
			}
		}
		return outcomes
	}
}
