"""Runs real nodes on loopback."""

import os
import random
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import groupcache

# Generous, because only a failing test waits this long.
TIMEOUT = 30

# Below the ephemeral ports, so that no connection takes one before its server listens. The order is random, because
# several test runs may share a machine.
_PORTS = iter(random.sample(range(18_800, 19_000), 200))

CONFIGURATION = """
resources: { limits: { memory: 1Gi } }
groups:
  - { name: users, maxBytes: 64Mi, loader: Caller, loadTimeoutMilliseconds: 30000, nearCache: Leased }
  - { name: stale, maxBytes: 16Mi, loader: Caller, ttlSeconds: 600, staleWhileRevalidateSeconds: 600 }
  - { name: impatient, maxBytes: 16Mi, loader: Caller, loadTimeoutMilliseconds: 300 }
  - { name: notes, maxBytes: 16Mi, loader: None, copies: 2, eviction: Allowed }
"""


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.02)


def free_port() -> int:
    for port in _PORTS:
        with suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise AssertionError("no free port")


def connect(address: str) -> groupcache.Client:
    return groupcache.Client(address, read_timeout=TIMEOUT, write_timeout=TIMEOUT)


class Node:
    def __init__(self, ip: str, flags: list[str]) -> None:
        self.ip = ip
        self._flags = [f"--data-address={ip}:18080", f"--cluster-address={ip}:18081", f"--admin-address={ip}:18082"]
        self._flags += ["--drain-delay=500ms", "--log=error", *flags]
        self.start()

    def start(self) -> None:
        program = os.environ.get("GROUPCACHE_NODE")
        assert program, "set GROUPCACHE_NODE to the path of groupcache-node, or run `cargo xtask test clients`"
        self.process = subprocess.Popen([program, *self._flags])

    def is_ready(self) -> bool:
        assert self.process.poll() is None, "the node has exited"
        with suppress(OSError), urllib.request.urlopen(f"http://{self.ip}:18082/readyz", timeout=TIMEOUT):
            return True
        return False

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Cluster:
    """Like pods, the nodes have the same ports on different addresses."""

    def __init__(self, directory: Path, size: int, more_configuration: str = "", *flags: str) -> None:
        file = directory / "cache.yaml"
        file.write_text(CONFIGURATION + more_configuration)
        subnet = f"127.{random.randint(1, 250)}.{random.randint(0, 250)}"
        ips = {f"cache-{number}": f"{subnet}.{number + 1}" for number in range(size)}
        members = ",".join(f"{name}={ip}:18081" for name, ip in ips.items())
        shared = [f"--members={members}", f"--config={file}", *flags]
        self.nodes = [Node(ip, [f"--name={name}", *shared]) for name, ip in ips.items()]
        self.address = ",".join(f"{ip}:18080" for ip in ips.values())

    def wait_until_caching(self) -> None:
        wait_until(lambda: all(node.is_ready() for node in self.nodes))
        wait_until(self._is_caching)

    def _is_caching(self) -> bool:
        keys = [f"warm-{number}" for number in range(30)]
        with suppress(groupcache.CacheError), connect(self.address) as cache:
            users = cache.group("users")
            users.remove_many(keys)
            cache.group("notes").remove_many(keys)
            return users.get_or_load_many(keys, lambda missing: dict.fromkeys(missing, 1)) == users.get_many(keys)
        return False

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes:
            node.kill()
