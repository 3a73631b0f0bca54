"""A gRPC loader, which cache nodes call on a miss: loader.py ADDRESS."""

import sys
from concurrent.futures import ThreadPoolExecutor

import grpc
from groupcache.loader.v1 import loader_pb2_grpc
from groupcache.loader.v1.loader_pb2 import LoadRequest, LoadResponse, NotFound

USERS = {b"ada": "Ada Lovelace", "jürgen/1".encode(): "Jürgen"}


class Loader(loader_pb2_grpc.LoaderServiceServicer):
    """Leaves LoadMany unimplemented, so nodes call Load for each key."""

    def Load(self, request: LoadRequest, context: grpc.ServicerContext) -> LoadResponse:
        name = USERS.get(request.key)
        if name is None:
            return LoadResponse(not_found=NotFound())
        return LoadResponse(value=name.encode())


def main(address: str) -> None:
    server = grpc.server(ThreadPoolExecutor(16))
    loader_pb2_grpc.add_LoaderServiceServicer_to_server(Loader(), server)
    server.add_insecure_port(address)
    server.start()
    server.wait_for_termination()


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: loader.py ADDRESS")
    main(sys.argv[1])
