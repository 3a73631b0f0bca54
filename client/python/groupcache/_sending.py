"""Sends writes, and leaves those that cannot be sent now to the client's list of failed removals."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from groupcache import _calls
from groupcache._errors import CacheError, InvalidArgumentError, UnknownGroupError
from groupcache._handle import Handle
from groupcache._native import Options, Request
from groupcache._values import T


def send(handle: Handle[T], request: Request) -> Any:
    handle.stats.writes += 1
    try:
        return _calls.run(handle.slot.backend.start, request, handle.options)
    except CacheError:
        handle.stats.errors += 1
        raise


async def send_async(handle: Handle[T], request: Request) -> Any:
    handle.stats.writes += 1
    try:
        return await _calls.run_async(handle.slot.backend.start, request, handle.options)
    except CacheError:
        handle.stats.errors += 1
        raise


def send_all(handle: Handle[T], requests: list[Request]) -> None:
    with _postponing_the_rest(handle, requests) as remaining:
        for request in remaining:
            send(handle, request)


async def send_all_async(handle: Handle[T], requests: list[Request]) -> None:
    with _postponing_the_rest(handle, requests) as remaining:
        for request in remaining:
            await send_async(handle, request)


def postpone(handle: Handle[T], requests: Iterable[Request]) -> None:
    """With a timeout of 0, a write fails at once without being sent, and the client repeats its removal."""
    for request in requests:
        with suppress(CacheError):
            _calls.run(handle.slot.backend.start, request, Options(handle.group, 0, False))


@contextmanager
def _postponing_the_rest(handle: Handle[T], requests: list[Request]) -> Iterator[Iterator[Request]]:
    """The parts of a long list after one that fails or is canceled must be repeated, too."""
    remaining = iter(requests)
    try:
        yield remaining
    except (InvalidArgumentError, UnknownGroupError):
        raise
    except BaseException:
        postpone(handle, remaining)
        raise
