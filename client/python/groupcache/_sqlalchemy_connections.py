"""Follows the transactions of all SQLAlchemy connections, from its import on."""

import time
from dataclasses import dataclass
from weakref import WeakKeyDictionary

from sqlalchemy import event
from sqlalchemy.engine import Connection, Engine

from groupcache import _sources
from groupcache._hooks import observer
from groupcache._statements import is_control, only_reads


@dataclass(eq=False)
class ConnectionTransaction:
    has_written: bool = False
    has_ended: bool = False
    first_read: float | None = None
    has_snapshot: bool = False
    """Whether it does not see what is committed after its first read."""

    def has_uncommitted_writes(self) -> bool:
        return self.has_written and not self.has_ended

    def reads_committed(self) -> bool:
        return self.has_ended or not (self.has_written or self.has_snapshot)


_transactions: WeakKeyDictionary[Connection, ConnectionTransaction] = WeakKeyDictionary()


def transaction_of(connection: Connection) -> ConnectionTransaction:
    """Returns the current or the last transaction."""
    transaction = _transactions.get(connection)
    if transaction is None:
        # One that began before this module was imported may have done anything.
        transaction = _transactions[connection] = ConnectionTransaction(connection.in_transaction(), first_read=0)
    return transaction


def _isolation_level(connection: Connection) -> str:
    """Needs no query, unlike the method of the connection."""
    driver = connection.connection.driver_connection
    # By default, SQLite's drivers begin a transaction only at the first write.
    if getattr(driver, "autocommit", None) is True or getattr(driver, "in_transaction", None) is False:
        return "AUTOCOMMIT"
    level = (
        connection.get_execution_options().get("isolation_level")
        or getattr(connection.dialect, "_on_connect_isolation_level", None)
        or getattr(connection.dialect, "default_isolation_level", None)
    )
    return str(level).upper().replace("_", " ")


@event.listens_for(Engine, "begin")
@event.listens_for(Engine, "begin_twophase")
@observer
def _begin(connection: Connection, *_: object) -> None:
    _transactions[connection] = ConnectionTransaction()


@event.listens_for(Engine, "commit")
@event.listens_for(Engine, "commit_twophase")
@event.listens_for(Engine, "rollback")
@event.listens_for(Engine, "rollback_twophase")
@observer
def _end(connection: Connection, *_: object) -> None:
    transaction_of(connection).has_ended = True


@event.listens_for(Engine, "after_cursor_execute")
@observer
def _executed(connection: Connection, _cursor: object, statement: object, *_: object) -> None:
    if is_control(statement):
        return
    transaction = transaction_of(connection)
    for sources in _sources.current():
        sources.transactions.add(transaction)
    had_written = transaction.has_written
    # It stays so if the driver fails to answer.
    transaction.has_written = True
    level = _isolation_level(connection)
    transaction.has_written = had_written
    if level == "AUTOCOMMIT":
        return
    if transaction.first_read is None:
        transaction.first_read = time.monotonic()
    transaction.has_snapshot = level != "READ COMMITTED"
    for sources in _sources.current():
        sources.write_checks.add(transaction.has_uncommitted_writes)
        if transaction.first_read < sources.started and not transaction.reads_committed():
            sources.has_old_data = True
    transaction.has_written = transaction.has_written or not only_reads(statement)
