"""Reads a user through the cache, and then invalidates it: client.py ADDRESS KEY."""

import sys

import grpc
from groupcache.v1.cache_pb2 import GetRequest, GetResponse, RemoveRequest
from groupcache.v1.cache_pb2_grpc import CacheServiceStub

from channel import options, token_metadata


def main(address: str, key: bytes) -> None:
    with grpc.insecure_channel(address, options=options()) as channel:
        cache = CacheServiceStub(channel)

        response: GetResponse = cache.Get(GetRequest(group="users", key=key), metadata=token_metadata())
        # A missing key is a result, not an error.
        print("not found" if response.HasField("not_found") else response.value.decode())

        # Call Remove after you change the user in your database.
        cache.Remove(RemoveRequest(group="users", key=key), metadata=token_metadata())


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit("usage: client.py ADDRESS KEY")
    main(sys.argv[1], sys.argv[2].encode())
