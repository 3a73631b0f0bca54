"""Processes with an earlier release and with this one share a group, as during a deploy or a rollback."""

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

RELEASE_0_4 = "c0c8f88253ad2292040f4bbe874f333df1ea15ad"
RELEASE_0_5 = "38b95e65756fbbd1a1e6c0c48d4358d302e66e89"

pytestmark = pytest.mark.usefixtures("cache")

SHARED = [
    "row(1)",
    "row('1')",
    "row(1, {'b': (1.5, b'a'), 'a': {None}, 'c': Row('x' * 300)})",
    "raw(1)",
    "pickled()",
    "Repository().find()",
]
SEPARATE = ["signed()", "versioned()", "meeting()"]
# Release 0.4 gets from these entries what it would get from its own.
READ_ONLY_BY_0_4 = ["user()", "shared_meeting()", "Users().find()"]
SHARED_WITH_0_5 = [*SHARED, *SEPARATE, *READ_ONLY_BY_0_4, "price(Decimal('7.50'))", "notes()"]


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


def start(cluster: Cluster, release: str, *directories: str) -> Iterator[Application]:
    path = os.pathsep.join([*directories, os.environ.get("PYTHONPATH", "")])
    environment = os.environ | {"CACHE_ADDRESS": cluster.address, "PYTHONPATH": path}
    command = [sys.executable, "-u", str(TESTS / "release_worker.py"), release]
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
def old(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Application]:
    yield from start(cluster, "old", unpack(RELEASE_0_4, tmp_path_factory.mktemp("release")))


@pytest.fixture(scope="module")
def previous(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Application]:
    """Release 0.5 has all options that the application uses."""
    yield from start(cluster, "new", unpack(RELEASE_0_5, tmp_path_factory.mktemp("release")))


@pytest.fixture(scope="module")
def new(cluster: Cluster) -> Iterator[Application]:
    yield from start(cluster, "new")


@pytest.mark.parametrize("call", SHARED + SEPARATE + READ_ONLY_BY_0_4)
def test_the_removals_of_each_reach_the_other(old: Application, new: Application, call: str) -> None:
    assert_removals_reach([old, new], call)


def assert_removals_reach(applications: list[Application], call: str) -> None:
    for reader, remover in itertools.permutations(applications):
        reader.remove(call)
        assert "first" in reader.call(call, "first")
        assert "first" in reader.call(call, "second")
        remover.remove(call)
        assert "second" in reader.call(call, "second")


def test_a_removal_of_the_old_release_reaches_all_variants(old: Application, new: Application) -> None:
    both = "Users().find() + Orders().find()"
    assert new.call(both, "a") == new.call(both, "b") == "'aa'\n"
    old.remove("Orders().find()")
    assert new.call(both, "b") == "'bb'\n"


@pytest.mark.parametrize("call", SHARED + SEPARATE + READ_ONLY_BY_0_4)
def test_neither_misreads_an_entry_of_the_other(old: Application, new: Application, call: str) -> None:
    for reader, writer in itertools.permutations([old, new]):
        is_hit = call in SHARED or (reader is old and call in READ_ONLY_BY_0_4)
        reader.remove(call)
        expected = reader.call(call, "cached" if is_hit else "loaded")
        reader.remove(call)
        writer.call(call, "cached")
        assert reader.call(call, "loaded") == expected


@pytest.mark.parametrize("call", [*SHARED_WITH_0_5, "token()", "name()"])
def test_the_removals_of_0_5_and_this_release_reach_each_other(
    previous: Application, new: Application, call: str
) -> None:
    assert_removals_reach([previous, new], call)


def test_a_removal_reaches_equal_arguments_of_0_5(previous: Application, new: Application) -> None:
    previous.call("price(Decimal('7.5'), True)", "first")
    new.remove("price(Decimal('7.50'), 1)")
    assert "second" in previous.call("price(Decimal('7.5'), True)", "second")


@pytest.mark.parametrize("call", SHARED_WITH_0_5)
def test_0_5_and_this_release_read_the_entries_of_each_other(
    previous: Application, new: Application, call: str
) -> None:
    for reader, writer in itertools.permutations([previous, new]):
        reader.remove(call)
        original = writer.call(call, "cached")
        assert reader.call(call, "loaded") == original


def test_no_hit_computes_state_whichever_release_has_stored_it(previous: Application, new: Application) -> None:
    expected = "{'text': 'second', 'made_for': 'second'}\n"
    previous.call("token()", "first")
    assert new.call("vars(token())", "second") == new.call("vars(token())", "third") == expected
    previous.remove("token()")
    assert new.call("vars(token())", "second") == previous.call("vars(token())", "third") == expected


def test_a_class_with_getstate_has_entries_apart_from_those_of_0_5(previous: Application, new: Application) -> None:
    previous.call("name()", "first")
    new.call("name()", "second")
    assert new.call("name()", "third") == "Name(text='second', known_hash=0)\n"
    assert "first" in previous.call("name()", "third")
