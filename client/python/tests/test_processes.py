"""Several processes, forks, signals and exits."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from subprocess import Popen

import pytest

from cluster import TIMEOUT, wait_until
from conftest import TESTS, Python
from groupcache import Client, DeadlineExceededError, Text

WORKER = TESTS / "worker.py"
KEY = 'worker.find("row")'
# Well below a lease. A busy host can exceed it, so tests repeat their attempt until one is this fast.
QUICK = 0.15


@pytest.fixture(autouse=True)
def row(tmp_path: Path) -> Path:
    write(tmp_path / "row", 0)
    return tmp_path / "row"


def write(file: Path, version: int) -> None:
    new = file.with_suffix(".new")
    new.write_text(str(version))
    new.replace(file)


def line(process: Popen[str]) -> str:
    assert process.stdout is not None
    return process.stdout.readline().strip()


def finish(process: Popen[str]) -> list[str]:
    output, _ = process.communicate("\n", TIMEOUT)
    assert process.returncode == 0
    return output.split()


def removal_is_quick(cache: Client) -> bool:
    started = time.monotonic()
    cache.group("users").remove(KEY)
    return time.monotonic() - started < QUICK


def test_thirty_callers_in_three_processes_load_once(python: Python) -> None:
    workers = [python(WORKER, "herd") for _ in range(3)]
    assert [line(worker) for worker in workers] == ["ready"] * 3
    with ThreadPoolExecutor(3) as pool:
        assert sorted(pool.map(finish, workers)) == [[], [], ["load"]]


def test_three_processes_never_read_a_removed_value(python: Python, cache: Client, row: Path) -> None:
    write(row.with_name("removed"), 0)
    workers = [python(WORKER, "count_stale_reads") for _ in range(3)]
    assert [line(worker) for worker in workers] == ["0"] * 3
    for version in range(1, 100):
        write(row, version)
        cache.group("users").remove(KEY)
        write(row.with_name("removed"), version)
        time.sleep(version % 4 * 0.01)
    row.with_name("stop").touch()
    for worker in workers:
        reads, near_hits, stale = map(int, finish(worker))
        print(f"{reads} reads, {near_hits} near hits, {stale} stale")
        assert reads > 0
        assert stale == 0


def test_a_worker_that_holds_the_gil_delays_no_removal(python: Python, cache: Client, row: Path) -> None:
    def attempt() -> bool:
        worker = python(WORKER, "hold_gil")
        version = int(line(worker)) + 1
        write(row, version)
        is_quick = removal_is_quick(cache)
        assert finish(worker) == [str(version)]
        return is_quick

    wait_until(attempt)


@pytest.mark.parametrize("how", ["exit", "fork", "spawn"])
def test_a_process_that_has_ended_delays_no_removal(python: Python, cache: Client, how: str) -> None:
    def attempt() -> bool:
        finish(python(WORKER, "end", how))
        return removal_is_quick(cache)

    wait_until(attempt)


@pytest.mark.parametrize("how", ["python", "c"])
def test_a_child_serves_no_copy_of_its_parent_and_leaves_it_connected(python: Python, how: str) -> None:
    assert finish(python(WORKER, "fork", how)) == ["1", "1", "1", "0"]


def test_a_process_forks_and_exits_while_its_threads_call(python: Python) -> None:
    assert finish(python(WORKER, "fork_while_busy")) == ["0", "0"] * 10


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_a_pool_shares_the_entries_of_its_script(python: Python, method: str) -> None:
    assert finish(python(WORKER, "pool", method)) == ["0", "0"]


def test_ctrl_c_ends_a_wait_and_a_getter_and_fails_nobody_else(python: Python, cache: Client) -> None:
    users = cache.group("users", Text())
    loading = python(WORKER, "hang")
    assert [line(loading), line(loading)] == ["calling", "loading"]
    waiting = python(WORKER, "hang")
    assert line(waiting) == "calling"
    with ThreadPoolExecutor() as pool:
        other = pool.submit(users.get_or_load, "hung", lambda _: "value")
        for worker in waiting, loading:
            with pytest.raises(DeadlineExceededError):
                users.with_timeout(0.3).get("hung")
            worker.send_signal(signal.SIGINT)
            assert line(worker) == "interrupted"
        assert other.result() == "value"
    assert finish(loading) == finish(waiting) == ["value"]


def test_greenlets_wait_for_each_other(python: Python) -> None:
    assert finish(python("-m", "gevent.monkey", WORKER, "threads")) == ["0"]


@pytest.mark.parametrize("modules", ["", "os=False"])
def test_the_greenlets_of_eventlet_wait_for_each_other(python: Python, modules: str) -> None:
    program = f"import eventlet; eventlet.monkey_patch({modules}); import worker; worker.threads()"
    assert finish(python("-c", program)) == ["0"]


def test_a_worker_that_celery_recycles_closes_its_client(python: Python) -> None:
    assert line(python(TESTS / "celery_worker.py")) == "True 0"


COPIES = """
import cloudpickle, pickle, worker

@worker.cache.cached("users")
def local(number: int) -> int:
    return number

def task() -> object:
    return worker.find("row")

for value in local, worker.cache, worker.cache.group("users"), worker.find, task:
    try:
        print(type(pickle.loads(cloudpickle.dumps(value))).__name__)
    except pickle.PicklingError as error:
        print(error)
"""


def test_cloudpickle_copies_what_workers_can_import_and_otherwise_says_what_to_do(python: Python) -> None:
    process = python("-c", COPIES)
    assert "function local cannot be copied to another process: define it at the top level" in line(process)
    for _ in "client", "group":
        assert "cannot be copied to another process: create it at the top level" in line(process)
    assert [line(process), line(process)] == ["function", "function"]
