#!/bin/sh
# Generates the TypeScript code of the two APIs. Needs protoc and `npm install`.
set -eu
mkdir -p generated
protoc --proto_path=../../../proto/proto \
    --plugin=node_modules/.bin/protoc-gen-ts_proto --ts_proto_out=generated \
    --ts_proto_opt=outputServices=grpc-js,env=node,forceLong=bigint,esModuleInterop=true,importSuffix=.js \
    groupcache/v1/cache.proto groupcache/v1/load_token.proto groupcache/v1/session.proto groupcache/v1/lending.proto \
    groupcache/loader/v1/loader.proto
cp ../../../client/service-config.json generated/
