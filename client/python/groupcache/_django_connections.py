"""Follows what the transactions of Django's connections have done."""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any
from weakref import WeakKeyDictionary

from django.db.backends.base.base import BaseDatabaseWrapper

from groupcache._hooks import observer
from groupcache._statements import only_reads

# asgiref carries context variables between a coroutine and the thread of its queries.
used_in_transaction: ContextVar[tuple[BaseDatabaseWrapper, ...]] = ContextVar("groupcache_connections", default=())
# By the connection of the driver, which a pool keeps.
_isolation_levels: WeakKeyDictionary[object, str] = WeakKeyDictionary()


class Watcher:
    """Sees all statements of one connection, as its execute wrapper."""

    def __init__(self, connection: BaseDatabaseWrapper) -> None:
        self._connection = connection
        # A block that is already open may have done anything.
        self._written_in = outermost_block(connection)
        self._record_use()

    def __call__(self, execute: Callable[..., object], sql: object, *others: object) -> object:
        self._record_statement(sql)
        return execute(sql, *others)

    @observer
    def _record_statement(self, sql: object) -> None:
        connection = self._connection
        self._record_use()
        if connection.vendor == "postgresql":
            block = outermost_block(connection)
            if block is not self._written_in:
                self._written_in = None if block is None or only_reads(sql) else block
            if isinstance(sql, str) and sql.lstrip()[:3].lower() == "set":
                _isolation_levels.pop(connection.connection, None)

    def record_write(self) -> None:
        self._written_in = outermost_block(self._connection)
        self._record_use()

    def reads_committed(self) -> bool:
        """Returns whether the open transaction sees exactly what a caller outside of it would."""
        connection = self._connection
        block = outermost_block(connection)
        if connection.vendor != "postgresql" or block is None or block is self._written_in:
            return False
        # Without autocommit, the transaction began before the block.
        if not connection.commit_on_exit or connection.needs_rollback or connection.connection is None:
            return False
        if connection.connection not in _isolation_levels and (level := self._query("SHOW transaction_isolation")):
            _isolation_levels[connection.connection] = level
        return _isolation_levels.get(connection.connection) == "read committed"

    def confirm_reads_committed(self) -> bool:
        """Asks the server, which also knows of the writes of stored procedures and of COPY."""
        question = "txid_current_if_assigned() IS NULL AND current_setting('transaction_isolation') = 'read committed'"
        if self.reads_committed() and not test_block(self._connection) and not self._query(f"SELECT {question}"):
            self.record_write()
        return self.reads_committed()

    def _query(self, sql: str) -> Any:
        """Returns None if the transaction has failed. The application's query counts do not include it."""
        connection: Any = self._connection
        try:
            with connection.connection.cursor() as cursor:
                cursor.execute(sql)
                return cursor.fetchone()[0]
        except connection.Database.Error:
            return None

    def _record_use(self) -> None:
        used = used_in_transaction.get()
        if self._connection not in used and is_in_transaction(self._connection):
            used_in_transaction.set((*filter(is_in_transaction, used), self._connection))


def watch(connection: BaseDatabaseWrapper, **_: object) -> Watcher:
    for wrapper in connection.execute_wrappers:
        if isinstance(wrapper, Watcher):
            return wrapper
    watcher = Watcher(connection)
    # The application's own wrappers are removed from the end.
    connection.execute_wrappers.insert(0, watcher)
    return watcher


def is_in_transaction(connection: BaseDatabaseWrapper) -> bool:
    if connection.connection is None:
        return not connection.settings_dict["AUTOCOMMIT"]
    return connection.in_atomic_block or not connection.autocommit


def outermost_block(connection: BaseDatabaseWrapper) -> object | None:
    """Returns the application's outermost atomic block."""
    return next((block for block in _blocks(connection) if not block._from_testcase), None)


def test_block(connection: BaseDatabaseWrapper) -> object | None:
    """Returns the innermost atomic block of a TestCase, which has one for its class and one for each test."""
    return next((block for block in reversed(_blocks(connection)) if block._from_testcase), None)


def _blocks(connection: BaseDatabaseWrapper) -> list[Any]:
    # Django has them since 4.1.
    return getattr(connection, "atomic_blocks", [])
