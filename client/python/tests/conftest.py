"""The fixtures of all tests."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import django
import pytest
from django.conf import settings

import groupcache
from cluster import Cluster, connect
from groupcache.testing import fake_cluster
from postgres import run_postgres

TESTS = Path(__file__).parent
EXAMPLES = TESTS.parents[2] / "examples/python"

Python = Callable[..., subprocess.Popen[str]]


@pytest.fixture(scope="session")
def starting_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("cluster"), 3) as cluster:
        yield cluster


@pytest.fixture(scope="session", autouse=True)
def start_early(request: pytest.FixtureRequest) -> None:
    """New nodes cache nothing for some seconds, in which the first tests can run."""
    if any("starting_cluster" in getattr(test, "fixturenames", ()) for test in request.session.items):
        request.getfixturevalue("starting_cluster")


@pytest.fixture(scope="session")
def cluster(starting_cluster: Cluster) -> Cluster:
    starting_cluster.wait_until_caching()
    return starting_cluster


@pytest.fixture(scope="session")
def postgres() -> Iterator[str]:
    with run_postgres() as host:
        yield host


@pytest.fixture(scope="session")
def database(tmp_path_factory: pytest.TempPathFactory, postgres: str) -> None:
    """Configures Django, which a process can do only once."""
    sqlite = {"ENGINE": "django.db.backends.sqlite3", "NAME": tmp_path_factory.mktemp("django") / "database"}
    server = {"ENGINE": "django.db.backends.postgresql", "HOST": postgres, "NAME": "postgres", "USER": "postgres"}
    # As the server's default, of which Django knows nothing.
    snapshots = {**server, "OPTIONS": {"options": r"-c default_transaction_isolation=repeatable\ read"}}
    settings.configure(DATABASES={"default": sqlite, "postgres": server, "repeatable_read": snapshots})
    django.setup()


@pytest.fixture
def cache(cluster: Cluster) -> Iterator[groupcache.Client]:
    with connect(cluster.address) as cache:
        cache.group("users").flush()
        yield cache


@pytest.fixture
def faked() -> Iterator[groupcache.Client]:
    cache = groupcache.Client("127.0.0.1:1")
    with fake_cluster(cache, {"users": "caller", "notes": "key-value"}):
        yield cache


@pytest.fixture(params=["cache", "faked"])
def either(request: pytest.FixtureRequest) -> groupcache.Client:
    """Holds the fake to the behavior of real nodes."""
    cache: groupcache.Client = request.getfixturevalue(request.param)
    return cache


@pytest.fixture
def python(cluster: Cluster, cache: groupcache.Client, tmp_path: Path) -> Iterator[Python]:
    """Starts interpreters in the test's directory, and ends them with their children afterwards."""
    path = os.pathsep.join([str(TESTS), str(EXAMPLES), os.environ.get("PYTHONPATH", "")])
    addresses = dict.fromkeys(["CACHE_ADDRESS", "GROUPCACHE_ADDRESS"], cluster.address)
    environment = os.environ | addresses | {"PYTHONPATH": path, "PYTHONUNBUFFERED": "1"}
    started = []

    def start(*arguments: str | Path) -> subprocess.Popen[str]:
        process = subprocess.Popen(
            [sys.executable, *arguments],
            cwd=tmp_path,
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        started.append(process)
        return process

    yield start
    for process in started:
        with process, suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
