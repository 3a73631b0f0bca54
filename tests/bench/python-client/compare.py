"""Compares the client's CPU time per hit with that of redis-py with hiredis. It starts all servers on loopback."""

import asyncio
import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import redis
import redis.asyncio
from redis.cache import CacheConfig
from redis.utils import HIREDIS_AVAILABLE

import groupcache
from cluster import Cluster, free_port, wait_until

REDIS_SERVER = sys.argv[1]
ROUNDS = int(sys.argv[2])
KEYS = 1000
TASKS = 50
VALUE = {"name": "x" * 89}

Workload = Callable[[], None]


def find_user(user_id: int) -> dict[str, str]:
    return VALUE


async def find_user_async(user_id: int) -> dict[str, str]:
    return VALUE


def blocking(read: Callable[[int], object]) -> Workload:
    def run() -> None:
        for key in range(KEYS):
            assert read(key)

    return run


def concurrent(loop: asyncio.AbstractEventLoop, tasks: int, read: Callable[[int], Awaitable[object]]) -> Workload:
    async def task(first: int) -> None:
        for key in range(first, KEYS, tasks):
            assert await read(key)

    async def run() -> None:
        await asyncio.gather(*map(task, range(tasks)))

    return lambda: loop.run_until_complete(run())


def microseconds_per_read(workload: Workload) -> float:
    """Counts all threads of this process, in user and in kernel mode."""
    workload()
    started = time.process_time()
    workload()
    return (time.process_time() - started) / KEYS * 1e6


def compare(name: str, ours: Workload, theirs: Workload) -> None:
    rounds = [(microseconds_per_read(ours), microseconds_per_read(theirs)) for _ in range(ROUNDS)]
    our_time, their_time = map(statistics.median, zip(*rounds, strict=True))
    print(f"| {name} | {our_time:.1f} µs | {their_time:.1f} µs | {our_time / their_time:.2f} |", flush=True)


def compare_all(address: str, redis_port: int) -> None:
    plain: Any = redis.Redis("127.0.0.1", redis_port)
    tracking: Any = redis.Redis("127.0.0.1", redis_port, protocol=3, cache_config=CacheConfig())
    awaited: Any = redis.asyncio.Redis(host="127.0.0.1", port=redis_port)

    def fill_redis() -> bool:
        with suppress(redis.ConnectionError):
            return bool(plain.mset({f"user:{key}": json.dumps(VALUE) for key in range(KEYS)}))
        return False

    def compare_blocking(name: str, cache: groupcache.Client, other: Any) -> None:
        compare(
            f"{name}, decorator",
            blocking(cache.cached("users")(find_user)),
            blocking(lambda key: json.loads(other.get(f"user:{key}"))),
        )
        users = cache.group("users", groupcache.Bytes())
        users.get_or_load_many([f"user:{key}" for key in range(KEYS)], lambda keys: dict.fromkeys(keys, bytes(100)))
        compare(
            f"{name}, bytes",
            blocking(lambda key: users.get(f"user:{key}")),
            blocking(lambda key: other.get(f"user:{key}")),
        )

    async def read_redis(key: int) -> object:
        return json.loads(await awaited.get(f"user:{key}"))

    wait_until(fill_redis)
    print("| Hit | This client | redis-py | Ratio |\n|---|---|---|---|")
    with groupcache.Client(address) as cache:
        compare_blocking("Local", cache, tracking)
    with groupcache.Client(address, near_cache_bytes=0) as cache:
        compare_blocking("Remote", cache, plain)
        loop = asyncio.new_event_loop()
        for tasks in 1, TASKS:
            ours = concurrent(loop, tasks, cache.cached("users")(find_user_async))
            compare(f"Remote, decorator, asyncio with {tasks} at once", ours, concurrent(loop, tasks, read_redis))
        loop.run_until_complete(awaited.aclose())
        loop.close()


def main() -> None:
    assert HIREDIS_AVAILABLE, "install hiredis"
    port = free_port()
    command = [REDIS_SERVER, "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
    with (
        tempfile.TemporaryDirectory() as directory,
        Cluster(Path(directory), 1) as cluster,
        subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL) as server,
    ):
        try:
            cluster.wait_until_caching()
            compare_all(cluster.address, port)
        finally:
            server.kill()


if __name__ == "__main__":
    main()
