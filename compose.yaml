# A three-node cache and a loader on a laptop:
#
#   docker compose up --build
#   curl http://localhost:8080/v1/groups/users/keys/ada
#
# The first start compiles the node, which takes several minutes. Later ones compile only what has changed.
name: groupcache

services:
  cache:
    build:
      context: .
      target: groupcache-node
      args: { BINARIES: groupcache-node }
    image: localhost/groupcache-node:compose
    pull_policy: build
    command: [dev, /cache.yaml, --listen=0.0.0.0, --loader=users=loader:8000]
    volumes:
      - ./examples/cacheclusters/minimal.yaml:/cache.yaml:ro
    # Keep the 127.0.0.1: the file has no `access`, so every program that reaches these ports can read and change the
    # cache. Other services of this file use cache:8080.
    ports:
      - 127.0.0.1:8080:8080 # gRPC and HTTP
      - 127.0.0.1:9090:9090 # readiness, metrics and the status page
    depends_on: [loader]

  loader:
    image: docker.io/library/python:3.13-slim
    command: [python3, /loader.py, "8000", 0.0.0.0]
    init: true
    volumes:
      - ./examples/python-loader/loader.py:/loader.py:ro
