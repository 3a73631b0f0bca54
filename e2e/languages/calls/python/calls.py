"""Makes calls with the example's options: calls.py ADDRESSES. See e2e/tests/clients/hung_node.rs."""

import os
import sys
from threading import Thread

import grpc
from groupcache.v1.cache_pb2 import GetRequest, GetResponse
from groupcache.v1.cache_pb2_grpc import CacheServiceStub
from groupcache.v1.load_token_pb2 import GetOrLoadRequest
from groupcache.v1.load_token_pb2_grpc import LoadTokenServiceStub

from channel import options


def call(channel: grpc.Channel, method: str, key: bytes) -> None:
    response: GetResponse
    try:
        if method == "Get":
            response = CacheServiceStub(channel).Get(GetRequest(group="files", key=key))
        else:
            request = GetOrLoadRequest(group="files", key=key, load_ms=1000)
            response = LoadTokenServiceStub(channel).GetOrLoad(request).response
        result = response.value.decode()
    except grpc.RpcError as error:
        result = repr(str(error))
    # One write, so that the lines of two threads do not mix.
    os.write(sys.stdout.fileno(), f"{result}\n".encode())


def main(addresses: str) -> None:
    channel = grpc.insecure_channel(f"ipv4:{addresses}", options=[*options(), ("grpc.default_authority", "nodes")])
    for line in sys.stdin:
        method, key = line.split()
        Thread(target=call, args=(channel, method, key.encode()), daemon=True).start()


if __name__ == "__main__":
    main(sys.argv[1])
