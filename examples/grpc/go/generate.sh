#!/bin/sh
# Generates the Go code of the two APIs. Needs protoc; go.mod pins its plugins.
set -eu
mkdir -p generated
protoc --proto_path=../../../proto/proto \
    --plugin=protoc-gen-go="$(go tool -n protoc-gen-go)" --go_out=generated \
    --plugin=protoc-gen-go-grpc="$(go tool -n protoc-gen-go-grpc)" --go-grpc_out=generated \
    groupcache/v1/cache.proto groupcache/v1/load_token.proto groupcache/v1/session.proto groupcache/v1/lending.proto \
    groupcache/loader/v1/loader.proto
cp ../../../client/service-config.json generated/
