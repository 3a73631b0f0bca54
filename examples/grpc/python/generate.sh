#!/bin/sh
# Generates the Python code of the two APIs, with type annotations. Needs the packages in requirements.txt.
set -eu
mkdir -p generated
python3 -m grpc_tools.protoc --proto_path=../../../proto/proto \
    --python_out=generated --pyi_out=generated --grpc_python_out=generated \
    groupcache/v1/cache.proto groupcache/v1/load_token.proto groupcache/v1/session.proto groupcache/v1/lending.proto \
    groupcache/loader/v1/loader.proto
cp ../../../client/service-config.json generated/
