"""Functions and getters that outlast the group's load timeout."""

import asyncio
import uuid
from collections.abc import Callable
from contextlib import suppress

import pytest

from cluster import wait_until
from groupcache import Client, LoaderError

Call = Callable[[str, Callable[[], str]], object]


@pytest.fixture(params=["function", "coroutine", "getter", "batch"])
def call(request: pytest.FixtureRequest, cache: Client) -> Call:
    """Reads a key of the group "impatient", and runs the body on a miss."""
    group = cache.group("impatient")

    @cache.cached("impatient", key="{key}")
    def function(key: str, body: Callable[[], str]) -> str:
        return body()

    @cache.cached("impatient", key="{key}")
    async def coroutine(key: str, body: Callable[[], str]) -> str:
        return await asyncio.to_thread(body)

    calls: dict[str, Call] = {
        "function": function,
        "coroutine": lambda key, body: asyncio.run(coroutine(key, body)),
        "getter": lambda key, body: group.get_or_load(key, lambda _: body()),
        "batch": lambda key, body: group.get_or_load_many([key], lambda keys: dict.fromkeys(keys, body()))[key],
    }
    return calls[request.param]


def second_call(cache: Client, call: Call, removed: Callable[[str], str]) -> object:
    """The first call outlasts its load, and then removes a key. Returns what the next call gets."""
    key = uuid.uuid4().hex
    group = cache.group("impatient")

    def slow() -> str:
        # A Get without a getter ends with the running load.
        with suppress(LoaderError):
            group.get(key)
        group.remove(removed(key))
        return "late"

    assert call(key, slow) == "late"
    return call(key, lambda: "new")


def test_a_late_result_is_cached(cache: Client, call: Call) -> None:
    # On a busy host, the next call can overtake the result.
    wait_until(lambda: second_call(cache, call, lambda _: "unrelated") == "late")


def test_a_late_result_is_not_cached_if_its_key_was_removed_meanwhile(cache: Client, call: Call) -> None:
    assert second_call(cache, call, lambda key: key) == "new"
