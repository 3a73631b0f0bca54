"""Processes with the previous release and with this one share a group, as during a deploy or a rollback."""

import itertools
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster import Cluster
from conftest import TESTS
from groupcache import _native

PREVIOUS_RELEASE = "c3d8d152b8d2fd4d4b802912649232c067350553"

pytestmark = pytest.mark.usefixtures("cache")

CALLS = [
    "row(1)",
    "row('1')",
    "row(1, {'b': (1.5, b'a'), 'a': {None}, 'c': Row('x' * 300)})",
    "raw(1)",
    "pickled()",
    "Repository().find()",
    "signed()",
    "versioned()",
    "meeting()",
    "user()",
    "shared_meeting()",
    "Users().find()",
    "price(Decimal('7.50'))",
    "notes()",
    "token()",
]


class Application:
    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process

    def evaluate(self, expression: str) -> str:
        assert self._process.stdout is not None
        print(expression, file=self._process.stdin, flush=True)
        answer: str = self._process.stdout.readline()
        assert answer, "the application has exited"
        return answer

    def call(self, call: str, source: str) -> str:
        return self.evaluate(f"source.update(text={source!r}) or {call}")

    def remove(self, call: str) -> None:
        receiver, dot, method = call.rpartition("().")
        self.evaluate(receiver + dot + method.replace("(", ".remove(", 1))


def start(cluster: Cluster, *directories: str) -> Iterator[Application]:
    path = os.pathsep.join([*directories, os.environ.get("PYTHONPATH", "")])
    environment = os.environ | {"CACHE_ADDRESS": cluster.address, "PYTHONPATH": path}
    command = [sys.executable, "-u", str(TESTS / "release_worker.py")]
    with subprocess.Popen(
        command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        yield Application(process)


def unpack(commit: str, directory: Path) -> str:
    archive = subprocess.check_output(["git", "archive", commit, "groupcache"], cwd=TESTS.parent)
    subprocess.run(["tar", "-x"], input=archive, cwd=directory, check=True)
    # Keys and values are made in Python, and compiling the old extension module would take minutes.
    extension = Path(_native.__file__)
    (directory / "groupcache" / extension.name).symlink_to(extension)
    return str(directory)


@pytest.fixture(scope="module")
def previous(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Application]:
    yield from start(cluster, unpack(PREVIOUS_RELEASE, tmp_path_factory.mktemp("release")))


@pytest.fixture(scope="module")
def new(cluster: Cluster) -> Iterator[Application]:
    yield from start(cluster)


@pytest.mark.parametrize("call", [*CALLS, "name()"])
def test_the_removals_of_each_reach_the_other(previous: Application, new: Application, call: str) -> None:
    for reader, remover in itertools.permutations([previous, new]):
        reader.remove(call)
        assert "first" in reader.call(call, "first")
        assert "first" in reader.call(call, "second")
        remover.remove(call)
        assert "second" in reader.call(call, "second")


@pytest.mark.parametrize("call", CALLS)
def test_each_reads_the_entries_of_the_other(previous: Application, new: Application, call: str) -> None:
    for reader, writer in itertools.permutations([previous, new]):
        reader.remove(call)
        original = writer.call(call, "cached")
        assert "cached" in original
        assert reader.call(call, "loaded") == original


def test_a_removal_reaches_all_variants(previous: Application, new: Application) -> None:
    both = "Users().find() + Orders().find()"
    for reader, remover in itertools.permutations([previous, new]):
        reader.remove("Orders().find()")
        assert reader.call(both, "a") == reader.call(both, "b") == "'aa'\n"
        remover.remove("Orders().find()")
        assert reader.call(both, "b") == "'bb'\n"


def test_a_removal_reaches_equal_arguments(previous: Application, new: Application) -> None:
    call = "price(Decimal('7.5'), True)"
    for reader, remover in itertools.permutations([previous, new]):
        reader.remove(call)
        assert "first" in reader.call(call, "first")
        remover.remove("price(Decimal('7.50'), 1)")
        assert "second" in reader.call(call, "second")


def test_no_hit_computes_state_whichever_release_has_stored_it(previous: Application, new: Application) -> None:
    for reader, writer in itertools.permutations([previous, new]):
        reader.remove("token()")
        writer.call("token()", "first")
        assert reader.call("vars(token())", "second") == "{'text': 'first', 'made_for': 'first'}\n"


def test_each_reads_a_class_with_getstate_without_the_fields_it_omits(previous: Application, new: Application) -> None:
    for reader, writer in itertools.permutations([previous, new]):
        reader.remove("name()")
        writer.call("name()", "first")
        assert reader.call("name()", "second") == "Name(text='first', known_hash=0)\n"
