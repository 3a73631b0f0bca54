"""Makes a client aware of Django's transactions."""

import bisect
import sys
from collections.abc import Callable

from asgiref.sync import SyncToAsync, sync_to_async
from django.conf import settings
from django.db import connections
from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.backends.signals import connection_created

from groupcache._calls import logger
from groupcache._deferred_writes import Invalidation, postpone_write
from groupcache._django_connections import is_in_transaction, outermost_block, test_block, used_in_transaction, watch
from groupcache._errors import CacheError, UnavailableError
from groupcache._transactions import Transactions
from groupcache._values import T

__all__ = ["DjangoTransactions"]


class DjangoTransactions(Transactions):
    """Follows the transactions of all databases.

    Cached functions, getters and the removals of functions, tags and prefixes use it by default. With
    `Client(address, transactions=DjangoTransactions())`, the other writes of groups wait for the commit too.
    """

    def __init__(self) -> None:
        connection_created.connect(watch)
        if settings.configured:
            for connection in connections.all():
                watch(connection)

    def is_active(self) -> bool:
        return bool(_active())

    def on_commit(self, callback: Callable[[], None]) -> None:
        # Any of them may hold the changed row.
        atomic = [each for each in connections.all() if each.in_atomic_block and each.commit_on_exit]
        if not atomic:
            # Without autocommit, Django does not report the commit, which may already be over.
            callback()
        for connection in atomic:
            watch(connection).record_write()
            if test_block(connection):
                # captureOnCommitCallbacks goes by positions in the list.
                connection.on_commit(callback)
            else:
                _on_commit_first(connection, callback)

    async def call_from_coroutine(self, function: Callable[[], T]) -> T:
        if getattr(SyncToAsync.threadlocal, "main_event_loop", None):
            # Blocking code has called asyncio.run in the thread of the queries, so waiting for it would never end.
            return function()
        # Only the thread that runs the coroutine's queries can see their connection.
        return await sync_to_async(function)()

    def may_be_active(self) -> bool:
        used = used_in_transaction.get()
        return bool(used) and any(map(is_in_transaction, used))

    def can_read(self) -> bool:
        if not self.is_active():
            return True
        active = _active()
        # A subclass may know of other transactions.
        return bool(active) and all(watch(connection).reads_committed() for connection in active)

    def can_store(self) -> bool:
        return not self.is_active() or (
            self.can_read() and all(watch(connection).confirm_reads_committed() for connection in _active())
        )

    def current_test(self) -> object | None:
        if "django.test" not in sys.modules:
            return None
        return next(filter(None, map(test_block, connections.all())), None)


def _active() -> list[BaseDatabaseWrapper]:
    """Returns the connections that are in a transaction of the application, rather than that of a TestCase."""
    return [
        connection
        for connection in connections.all()
        if is_in_transaction(connection) and (outermost_block(connection) or not test_block(connection))
    ]


class _Write:
    """A callback whose error is raised later, so that it skips neither other writes nor earlier callbacks."""

    def __init__(self, send: Callable[[], None], errors: list[CacheError]) -> None:
        self._send = send
        self.errors = errors
        """Those of all writes of the transaction."""
        self._error: CacheError | None = None

    def __call__(self) -> None:
        if self.errors and isinstance(self.errors[-1], UnavailableError):
            postpone_write(self._send)
            return
        try:
            self._send()
        except CacheError as error:
            # An exception of another callback may keep it from being raised.
            logger.error("a write after a commit has failed, so the cache may have an old value: %s", error)
            self.errors.append(error)
            self._error = error

    def raise_error(self) -> None:
        if self._error is not None:
            raise self._error


def _on_commit_first(connection: BaseDatabaseWrapper, send: Callable[[], None]) -> None:
    """The application's callbacks may read the cache, and if one of them raises, Django skips the rest."""
    callbacks = connection.run_on_commit
    first = callbacks[0][1] if callbacks else None
    write = _Write(send, first.errors if isinstance(first, _Write) else [])
    position = bisect.bisect_left(callbacks, True, key=lambda callback: not isinstance(callback[1], _Write))
    connection.on_commit(write)
    callbacks.insert(position, callbacks.pop())
    connection.on_commit(write.raise_error)
    if isinstance(send, Invalidation):
        # Its change may come from outside of a savepoint that is rolled back.
        for savepoints, *_ in callbacks[position], callbacks[-1]:
            savepoints.clear()
