"""Sends writes, at once or after the caller's transaction has committed."""

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any

from groupcache import _calls
from groupcache._errors import CacheError
from groupcache._handle import Handle
from groupcache._native import Request
from groupcache._values import Key, T, batches, encode_key, to_list


def key_removals(keys: Iterable[Key]) -> list[Request]:
    return [Request.RemoveMany(batch) for batch in batches(map(encode_key, to_list("keys", keys)))]


def tag_removals(tags: Iterable[str | Iterable[str]]) -> list[Request]:
    return [Request.RemoveTags([tag.decode() for tag in batch]) for batch in batches(_flatten(tags))]


def prefix_removals(prefixes: Iterable[Key | Iterable[Key]]) -> list[Request]:
    return [Request.RemovePrefixes(batch) for batch in batches(_flatten(prefixes))]


def _flatten(arguments: Iterable[Key | Iterable[Key]]) -> Iterator[bytes]:
    for argument in arguments:
        if isinstance(argument, str | bytes):
            yield encode_key(argument)
        else:
            yield from map(encode_key, argument)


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


def send_after_commit(handle: Handle[T], requests: list[Request]) -> None:
    if not _defer(handle, requests):
        for request in requests:
            send(handle, request)


async def send_after_commit_async(handle: Handle[T], requests: list[Request]) -> None:
    if handle.transactions is None or not await handle.transactions.call_from_coroutine(
        partial(_defer, handle, requests)
    ):
        for request in requests:
            await send_async(handle, request)


def _defer(handle: Handle[T], requests: list[Request]) -> bool:
    if handle.transactions is None or not handle.transactions.is_active():
        return False
    for request in requests:
        handle.transactions.on_commit(partial(send, handle, request))
    return True
