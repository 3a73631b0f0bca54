"""Sends writes, at once or after the caller's transaction has committed."""

import asyncio
import enum
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

from groupcache import _calls
from groupcache._deferred_writes import DeferredWrite, Invalidation
from groupcache._errors import CacheError, DeadlineExceededError, UnavailableError
from groupcache._handle import Handle
from groupcache._native import Request
from groupcache._routing import for_test, sqlalchemy_sessions
from groupcache._sending import postpone, send, send_all, send_all_async
from groupcache._values import Key, T, batches, encode_key, to_list

# In an outage, each removal would hold up its transaction for a whole timeout.
_OUTAGE_PAUSE_SECONDS = 30


class _Timing(enum.Enum):
    NOW = enum.auto()
    AFTER_COMMIT = enum.auto()
    IN_TEST = enum.auto()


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


def send_after_commit(handle: Handle[T], requests: list[Request]) -> None:
    if _defer(handle, requests, DeferredWrite) is _Timing.NOW:
        send_all(handle, requests)


async def send_after_commit_async(handle: Handle[T], requests: list[Request]) -> None:
    if await _defer_async(handle, requests, DeferredWrite) is _Timing.NOW:
        await send_all_async(handle, requests)


def invalidate(handle: Handle[T], requests: list[Request]) -> None:
    """Sends removals at once, because their change may already be committed, and again after a commit."""
    timing = _defer(_repeat_after_commit(handle, requests), requests, Invalidation)
    if _is_paused(handle, timing):
        postpone(handle, requests)
    elif timing is not _Timing.IN_TEST:
        with _first_attempt(handle, timing):
            send_all(handle, requests)


async def invalidate_async(handle: Handle[T], requests: list[Request]) -> None:
    timing = await _defer_async(_repeat_after_commit(handle, requests), requests, Invalidation)
    if _is_paused(handle, timing):
        postpone(handle, requests)
    elif timing is not _Timing.IN_TEST:
        with _first_attempt(handle, timing):
            await send_all_async(handle, requests)


def _is_paused(handle: Handle[T], timing: _Timing) -> bool:
    return timing is _Timing.AFTER_COMMIT and time.monotonic() < handle.slot.paused_until


@contextmanager
def _first_attempt(handle: Handle[T], timing: _Timing) -> Iterator[None]:
    """If another attempt follows the commit, a failure must not roll the transaction back."""
    try:
        yield
    except CacheError as error:
        if timing is _Timing.NOW:
            raise
        _calls.logger.warning("a removal has failed, and is sent again after the commit: %s", error)
        if isinstance(error, UnavailableError | DeadlineExceededError):
            handle.slot.paused_until = time.monotonic() + _OUTAGE_PAUSE_SECONDS


def _repeat_after_commit(handle: Handle[T], requests: list[Request]) -> Handle[T]:
    """Returns the handle with the transactions that must repeat them too."""
    if sessions := sqlalchemy_sessions():
        for request in requests:
            sessions.repeat_after_commit(Invalidation(handle, request))
    if handle.transactions is None or handle.transactions.defers_invalidations:
        return handle
    return replace(handle, declared_transactions=None)


async def _defer_async(handle: Handle[T], requests: list[Request], kind: type[DeferredWrite]) -> _Timing:
    transactions = handle.transactions
    if transactions is None or not (_may_wait(handle, kind) or transactions.may_be_active()):
        return _Timing.NOW
    try:
        return await transactions.call_from_coroutine(partial(_defer, handle, requests, kind))
    except asyncio.CancelledError:
        postpone(handle, requests)
        raise


def _may_wait(handle: Handle[T], kind: type[DeferredWrite]) -> bool:
    """A group's own writes may be those of locks or sessions, which a rollback must not drop unless that is wanted."""
    return kind is Invalidation or handle.declared_transactions is not None


def _defer(handle: Handle[T], requests: list[Request], kind: type[DeferredWrite]) -> _Timing:
    transactions = handle.transactions
    if transactions is None:
        return _Timing.NOW
    test = transactions.current_test()
    if not _may_wait(handle, kind):
        # Its getters use the cache of the test.
        if test is not None and (fake := for_test(handle, test)) is not handle:
            send_all(fake, requests)
        return _Timing.NOW
    is_active = transactions.is_active()
    if test is not None:
        # No commit will come, and no other caller can load the old row meanwhile.
        fake = for_test(handle, test)
        for request in requests:
            if is_active and isinstance(request, Request.Set):
                # The application may still roll its value back.
                send(fake, Request.Remove(request.key, None))
            else:
                send(fake, request)
        if fake is handle and not is_active:
            return _Timing.IN_TEST
    elif not is_active:
        return _Timing.NOW
    for request in requests:
        transactions.on_commit(kind(handle, request))
    return _Timing.AFTER_COMMIT if test is None else _Timing.IN_TEST
