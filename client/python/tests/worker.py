"""The programs of test_processes.py: `worker.py FUNCTION [ARGUMENT]`. Files are their data source."""

import asyncio
import ctypes
import multiprocessing
import os
import signal
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from cluster import connect, wait_until
from groupcache import Text

cache = connect(os.environ["CACHE_ADDRESS"])


@cache.cached("users", codec=Text())
def find(name: str) -> str:
    value = Path(name).read_text()
    # Lets changes overtake loads.
    time.sleep(0.005)
    return value


def near_hits() -> int:
    return cache.stats().groups["users"].near_hits


def hold_copy() -> str:
    before = near_hits()
    wait_until(lambda: find("row") and near_hits() > before)
    return find("row")


def herd() -> None:
    def load(_: str) -> str:
        print("load")
        time.sleep(0.5)
        return "value"

    users = cache.group("users", Text())
    cache.ready()
    print("ready")
    input()
    with ThreadPoolExecutor(10) as pool:
        assert set(pool.map(lambda _: users.get_or_load("cold", load), range(10))) == {"value"}


def count_stale_reads() -> None:
    print(hold_copy())
    reads = 0
    stale = 0
    while not Path("stop").exists():
        removed = int(Path("removed").read_text())
        stale += int(find("row")) < removed
        reads += 1
        time.sleep(0.0005)
    print(reads, near_hits(), stale)


def hold_gil() -> None:
    async def block_loop() -> None:
        await cache.aready()
        print(hold_copy())
        # Unlike CDLL, it keeps the GIL.
        ctypes.PyDLL(None).getchar()

    asyncio.run(block_loop())
    print(find("row"))


def fork(how: str) -> None:
    hold_copy()
    changed, notify = os.pipe()
    pid = os.fork() if how == "python" else ctypes.PyDLL(None).fork()
    if pid == 0:
        os.read(changed, 1)
        print(find("row"), asyncio.run(cache.async_group("users", Text()).get(find.key("row"))))
        stats = cache.stats().groups["users"]
        assert stats.near_hits + stats.hits + stats.forwards + stats.loads == 2, stats
        sys.exit()
    Path("row").write_text("1")
    find.remove("row")
    os.write(notify, b"x")
    assert os.waitpid(pid, 0)[1] == 0
    print(hold_copy(), cache.stats().retries)


def count_tcp_sockets() -> int:
    count = 0
    for descriptor in map(int, os.listdir("/dev/fd")):
        with suppress(OSError):
            borrowed = socket.socket(fileno=descriptor)
            count += borrowed.family == socket.AF_INET
            borrowed.detach()
    return count


def call_forever() -> None:
    while True:
        cache.group("notes", Text()).get("missing")
        find("row")
        time.sleep(0.001)


def fork_while_busy() -> None:
    hold_copy()
    wait_until(lambda: cache.stats().connections == count_tcp_sockets() == 3)
    for _ in range(3):
        threading.Thread(target=call_forever, daemon=True).start()
    for _ in range(10):
        if os.fork() == 0:
            print(count_tcp_sockets(), find("row"))
            sys.exit()
        assert os.wait()[1] == 0


def end(how: str) -> None:
    if how == "exit":
        hold_copy()
        return
    process = multiprocessing.get_context(how).Process(target=hold_copy)  # type: ignore[attr-defined]
    process.start()
    process.join()
    sys.exit(process.exitcode)


def pool(method: str) -> None:
    find("row")
    Path("row").write_text("not loaded, if the workers have the same key")
    with multiprocessing.get_context(method).Pool(2) as workers:
        print(*workers.map(find, ["row"] * 2))


def hang() -> None:
    def load(_: str) -> str:
        print("loading")
        return input()

    # A shell ignores this signal for its background jobs.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    users = cache.group("users", Text())
    cache.ready()
    with suppress(KeyboardInterrupt):
        print("calling")
        users.get_or_load("hung", load)
    print("interrupted")
    input()
    print(users.get("hung"))


def threads() -> None:
    """Under gevent, a waiter that blocked the thread would keep the getter from finishing."""
    with ThreadPoolExecutor(20) as pool:
        print(*set(pool.map(find, ["row"] * 20)))


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
