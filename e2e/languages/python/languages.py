"""A test client and a test loader, with the libraries that applications in Python use.

    languages.py load-http ADDRESS    serves loads; closes each connection after a second, without notice
    languages.py load-grpc ADDRESS    the same over gRPC
    languages.py call-http ADDRESS    calls nodes until standard input ends, then prints how many calls failed
    languages.py call-grpc ADDRESSES  the same over gRPC, at all of the nodes: host:port,host:port
    languages.py measure-grpc ADDRESS is a client in `cargo xtask bench`, with the keys in the file ORDER

SERVICE_CONFIG is the path of the documented service config. xtask adds the code generated for examples/grpc/python.
"""
import array
import json
import os
import random
import sys
import threading
import time
from collections.abc import Callable
from concurrent import futures
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import grpc
import urllib3
from groupcache.loader.v1 import loader_pb2, loader_pb2_grpc
from groupcache.v1 import cache_pb2, cache_pb2_grpc

# The age at which a loader closes a connection.
MAX_AGE = 1.0
# The numbers of callers with short pauses, and of callers that leave their connections idle for up to 3 s.
BUSY, IDLE = 8, 8
KEYS = 900
DEADLINE = 5.0


class GrpcLoader(loader_pb2_grpc.LoaderServiceServicer):
    """Returns each key as its value."""

    def Load(self, request: loader_pb2.LoadRequest, context: grpc.ServicerContext) -> loader_pb2.LoadResponse:
        return loader_pb2.LoadResponse(value=request.key)


class Loader(BaseHTTPRequestHandler):
    """Returns each key as its value."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def setup(self) -> None:
        super().setup()
        self.opened = time.monotonic()

    def do_GET(self) -> None:
        value = self.path.removeprefix("/").encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(value)))
        self.end_headers()
        self.wfile.write(value)
        self.close_connection = time.monotonic() - self.opened > MAX_AGE

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        """Logs nothing: there are thousands of requests."""


class Server(ThreadingHTTPServer):
    """Accepts all connections that nodes open at the same time."""

    request_queue_size = 128


def load_http(address: str) -> None:
    """Serves until the process ends."""
    host, port = address.split(":")
    Server((host, int(port)), Loader).serve_forever()


def load_grpc(address: str) -> None:
    """Serves until the process ends."""
    age = [("grpc.max_connection_age_ms", int(MAX_AGE * 1000)), ("grpc.max_connection_age_grace_ms", 5000)]
    server = grpc.server(futures.ThreadPoolExecutor(16), options=age)
    loader_pb2_grpc.add_LoaderServiceServicer_to_server(GrpcLoader(), server)
    server.add_insecure_port(address)
    server.start()
    server.wait_for_termination()


def call_http(address: str) -> None:
    """Calls without retries of the client: no request may be lost."""
    pool = urllib3.PoolManager(maxsize=BUSY + IDLE, timeout=DEADLINE, retries=False)

    def get_key(key: str) -> None:
        answer = pool.request("GET", f"http://{address}/v1/groups/counters/keys/{key}")
        if answer.status != 200:
            raise RuntimeError(f"{answer.status}: {answer.data!r}")

    call(get_key)


def call_grpc(addresses: str) -> None:
    """Calls as `call_http` does."""
    get_value = connect_grpc(addresses)
    call(lambda key: get_value("counters", key))


def measure_grpc(address: str) -> None:
    """Runs rounds of Gets: tests/bench/src/driver.rs describes the input and output."""
    get_value, order = connect_grpc(address), array.array("I", Path(os.environ["ORDER"]).read_bytes())

    def work(first: int, end: float) -> int:
        calls = 0
        while time.monotonic() < end:
            index = order[(first + calls) % len(order)]
            if int.from_bytes(get_value("bench", f"user:{index:012}")[:4], "little") != index:
                raise RuntimeError(f"key {index} has a wrong value")
            calls += 1
        return calls

    print("{}", flush=True)
    for line in sys.stdin:
        callers, milliseconds = map(int, line.split())
        began, processor = time.monotonic(), time.process_time()
        firsts = [len(order) // callers * caller for caller in range(callers)]
        with futures.ThreadPoolExecutor(callers) as pool:
            calls = sum(pool.map(work, firsts, [began + milliseconds / 1000] * callers))
        seconds, processor = time.monotonic() - began, time.process_time() - processor
        print(json.dumps({"operations": calls, "seconds": seconds, "processor": processor}), flush=True)


def connect_grpc(addresses: str) -> Callable[[str, str], bytes]:
    """Returns a function that gets the value of a group and a key, with the documented service config."""
    config = Path(os.environ["SERVICE_CONFIG"]).read_text(encoding="utf-8")
    # From several addresses this library would derive an invalid authority.
    options = [("grpc.service_config", config), ("grpc.default_authority", "nodes")]
    channel = grpc.insecure_channel(f"ipv4:{addresses}", options=options)
    get = cache_pb2_grpc.CacheServiceStub(channel).Get

    def get_value(group: str, key: str) -> bytes:
        answer = get(cache_pb2.GetRequest(group=group, key=key.encode()), timeout=DEADLINE)
        if not answer.HasField("value"):
            raise RuntimeError(f"no value for {key}")
        return bytes(answer.value)

    return get_value


def call(get_key: Callable[[str], object]) -> None:
    """Gets keys until standard input ends, and prints the numbers of calls and failures."""
    stop, lock = threading.Event(), threading.Lock()
    calls, errors = [0], list[str]()

    def work(caller: int) -> None:
        while not stop.wait(0.01 if caller < BUSY else random.uniform(0, 3)):
            failure = None
            try:
                get_key(f"key-{random.randrange(KEYS)}")
            except (grpc.RpcError, urllib3.exceptions.HTTPError, RuntimeError) as error:
                failure = f"{time.strftime('%X')} {error!r}"
            with lock:
                calls[0] += 1
                errors.extend([failure] if failure else [])

    callers = [threading.Thread(target=work, args=(caller,)) for caller in range(BUSY + IDLE)]
    for caller in callers:
        caller.start()
    # The scenario waits for this line.
    print("calling", file=sys.stderr, flush=True)
    sys.stdin.read()
    stop.set()
    for caller in callers:
        caller.join()
    print(json.dumps({"calls": calls[0], "failed": len(errors), "why": errors[:5]}))


ROLES = {
    "load-http": load_http,
    "load-grpc": load_grpc,
    "call-http": call_http,
    "call-grpc": call_grpc,
    "measure-grpc": measure_grpc,
}

if __name__ == "__main__":
    ROLES[sys.argv[1]](sys.argv[2])
