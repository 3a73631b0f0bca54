"""Decides whether a call with a getter uses the cluster, the cache of a test, or no cache."""

import functools
import importlib
import sys
from collections.abc import Iterable
from dataclasses import replace
from typing import Protocol
from weakref import WeakKeyDictionary

from groupcache._backend import BackendSlot
from groupcache._deferred_writes import Invalidation
from groupcache._fake import FakeBackend, FakeCluster
from groupcache._handle import Handle
from groupcache._sources import OtherSessions, Sources
from groupcache._values import T

# By test, and by the slot of the client.
_test_caches: WeakKeyDictionary[object, dict[BackendSlot, BackendSlot]] = WeakKeyDictionary()


class Sessions(Protocol):
    def can_read(self, arguments: Iterable[object]) -> bool: ...

    def has_changes(self) -> bool: ...

    def other_sessions(self, sources: Sources, arguments: Iterable[object]) -> OtherSessions: ...

    def repeat_after_commit(self, invalidation: Invalidation) -> None: ...


def sqlalchemy_sessions() -> Sessions | None:
    """Starts to follow SQLAlchemy, if the application has imported it."""
    return _follow_sqlalchemy() if "sqlalchemy" in sys.modules else None


@functools.cache
def _follow_sqlalchemy() -> Sessions | None:
    if importlib.import_module("sqlalchemy").__version__.startswith(("1.0", "1.1", "1.2", "1.3")):
        return None
    return importlib.import_module("groupcache._sqlalchemy_sessions")


def refuse_old_sqlalchemy(handle: Handle[T]) -> None:
    is_old = "sqlalchemy" in sys.modules and _follow_sqlalchemy() is None
    if is_old and handle.declared_transactions is None and handle.slot.mode == "on":
        raise RuntimeError(
            "the client cannot follow the transactions of SQLAlchemy before 1.4, and would cache uncommitted rows: "
            "upgrade it, or pass a subclass of groupcache.Transactions as Client(transactions=...)"
        )


def _may_use_cache(handle: Handle[T], arguments: Iterable[object]) -> bool:
    """The part of the decision that is the same for threads and coroutines."""
    sessions = sqlalchemy_sessions()
    if sessions is None:
        refuse_old_sqlalchemy(handle)
    return handle.slot.mode == "on" and (sessions is None or sessions.can_read(arguments))


def route(handle: Handle[T], arguments: Iterable[object] = ()) -> Handle[T] | None:
    """Returns the handle to read with, or None if the getter must run directly."""
    return _by_transactions(handle) if _may_use_cache(handle, arguments) else None


async def route_async(handle: Handle[T], arguments: Iterable[object] = ()) -> Handle[T] | None:
    if not _may_use_cache(handle, arguments):
        return None
    transactions = handle.transactions
    if transactions is None or not transactions.may_be_active():
        return handle
    return await transactions.call_from_coroutine(functools.partial(_by_transactions, handle))


def _by_transactions(handle: Handle[T]) -> Handle[T] | None:
    transactions = handle.transactions
    if transactions is None:
        return handle
    if not transactions.can_read():
        return None
    test = transactions.current_test()
    return handle if test is None else for_test(handle, test)


def for_test(handle: Handle[T], test: object) -> Handle[T]:
    """The rows of such a test are never committed, so they must reach neither the cluster nor the next test."""
    if isinstance(handle.slot.backend, FakeBackend):
        return handle
    slots = _test_caches.setdefault(test, {})
    if handle.slot not in slots:
        slots[handle.slot] = BackendSlot(FakeBackend(FakeCluster(), None), "on")
    return replace(handle, slot=slots[handle.slot])


def can_store(handle: Handle[T], sources: Sources) -> bool:
    """Returns whether other callers may get the result of a getter that has just run."""
    return sources.are_committed() and (handle.transactions is None or handle.transactions.can_store())


async def can_store_async(handle: Handle[T], sources: Sources) -> bool:
    if handle.transactions is None:
        return sources.are_committed()
    return await handle.transactions.call_from_coroutine(functools.partial(can_store, handle, sources))
