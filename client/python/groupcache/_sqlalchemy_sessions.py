"""Follows the transactions of all SQLAlchemy sessions, from its import on, and sends writes after their commits."""

import asyncio
import functools
import itertools
import sys
import time
import weakref
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from sqlalchemy import event
from sqlalchemy.engine import Connection
from sqlalchemy.orm import InstanceState, ORMExecuteState, Session, SessionTransaction, scoped_session
from sqlalchemy.orm.attributes import instance_state
from sqlalchemy.util import concurrency

from groupcache import _sources
from groupcache._calls import logger
from groupcache._classes import dict_values, has_plain_dict, slot_values, slots_of
from groupcache._deferred_writes import Invalidation, merged, postpone_write
from groupcache._errors import CacheError, UnavailableError
from groupcache._hooks import observer
from groupcache._sources import OtherSessions
from groupcache._sqlalchemy_connections import ConnectionTransaction, transaction_of

# Removals are kept in case a transaction writes later. One that only reads may stay open for ever.
_MAX_EARLY_REMOVALS = 100
# Of all threads and tasks together. They take a few megabytes.
_MAX_RECENT_REMOVALS = 10_000


@dataclass(frozen=True, eq=False)
class _Write:
    send: Callable[[], None]
    savepoints: tuple["weakref.ref[SessionTransaction]", ...] = ()
    made_at: float = field(default_factory=time.monotonic)


class Transaction:
    """The outermost transaction of a session."""

    def __init__(self, session: Session, is_known: bool) -> None:
        self._session = weakref.ref(session)
        self.began = time.monotonic()
        # One that began before this module was imported may have done anything.
        self.connections = [] if is_known else [ConnectionTransaction(has_written=True)]
        self.writes: list[_Write] = []
        self.is_committed = False
        self.is_shared = False
        """Whether several contexts have used it, as the blocking dependencies of FastAPI do."""

    def is_open(self) -> bool:
        session = self._session()
        return session is not None and _transactions.get(session) is self

    def has_writes(self) -> bool:
        session = self._session()
        if session is None or any(connection.has_written for connection in self.connections):
            return True
        return session.identity_map.check_modified() or bool(session.new or session.deleted)

    def reads_committed(self) -> bool:
        return not self.has_writes() and all(connection.reads_committed() for connection in self.connections)

    def on_commit(self, send: Callable[[], None]) -> None:
        session = self._session()
        savepoint = session.get_nested_transaction() if session else None
        savepoints = []
        while savepoint is not None:
            savepoints.append(weakref.ref(savepoint))
            savepoint = savepoint.parent
        self.writes.append(_Write(send, tuple(savepoints)))


_transactions: weakref.WeakKeyDictionary[Session, Transaction] = weakref.WeakKeyDictionary()
_used: ContextVar[tuple[Transaction, ...]] = ContextVar("groupcache_sessions", default=())
_removals: ContextVar[tuple[_Write, ...]] = ContextVar("groupcache_removals", default=())
_recent_removals: deque[tuple[float, Invalidation]] = deque(maxlen=_MAX_RECENT_REMOVALS)


def open_transactions() -> list[Transaction]:
    """Returns those that this thread or task has used."""
    return [transaction for transaction in _used.get() if transaction.is_open()]


def can_read(arguments: Iterable[object]) -> bool:
    """Returns whether a function with these arguments would read the committed data, which the cache has."""
    for argument in arguments:
        for source in _sources_in(argument):
            if not _reads_committed(source):
                return False
            for sources in _sources.running.get():
                sources.passed_on.add(source)
    for transaction in _used.get():
        # Another caller may have cached the old row again since the removal.
        if transaction.writes and transaction.is_open() and transaction.has_writes():
            return False
    return True


def has_changes() -> bool:
    """Returns whether any session that this thread or task has used has uncommitted changes."""
    return any(transaction.is_open() and transaction.has_writes() for transaction in _used.get())


def other_sessions(sources: _sources.Sources, arguments: Iterable[object]) -> OtherSessions:
    """Returns what a run has used beside the sessions and connections in its arguments."""
    given = {source for argument in arguments for source in _sources_in(argument)}
    others = set(sources.transactions)
    for source in given:
        if isinstance(source, Connection):
            others.discard(transaction_of(source))
        elif transaction := _transactions.get(source):
            others.difference_update(transaction.connections)
    if not sources.passed_on <= given or not all(transaction.has_ended for transaction in others):
        return OtherSessions.OPEN
    return OtherSessions.CLOSED if others else OtherSessions.NONE


def repeat_after_commit(invalidation: Invalidation) -> None:
    if not _transactions:
        return
    removal = _Write(invalidation)
    _recent_removals.append((removal.made_at, invalidation))
    _removals.set((*_removals.get(), removal)[-_MAX_EARLY_REMOVALS:])
    for transaction in open_transactions():
        transaction.writes.append(removal)
        if not transaction.has_writes():
            del transaction.writes[:-_MAX_EARLY_REMOVALS]


def _sources_in(argument: object) -> Iterator[Session | Connection]:
    """Also finds those of a row or a repository. It goes by exact classes, so that it evaluates no lazy object."""
    candidates = [argument]
    if _may_hold_source(type(argument)):  # type: ignore[arg-type]
        candidates = dict_values(argument) + slot_values(argument)
    for candidate in candidates:
        if (find := _finder(type(candidate))) and (source := find(candidate)) is not None:  # type: ignore[arg-type]
            yield source


@functools.lru_cache(maxsize=1024)
def _may_hold_source(kind: type) -> bool:
    return (has_plain_dict(kind) or bool(slots_of(kind))) and _finder(kind) is None


@functools.lru_cache(maxsize=1024)
def _finder(kind: type) -> Callable[[Any], Session | Connection | None] | None:
    if issubclass(kind, Session | Connection):
        return lambda source: source
    if issubclass(kind, InstanceState):
        return lambda state: state.session
    if issubclass(kind, scoped_session):
        return _session_of_scope
    # It cannot be imported without greenlet.
    if extension := sys.modules.get("sqlalchemy.ext.asyncio"):
        if issubclass(kind, extension.AsyncSession):
            return lambda session: session.sync_session
        if issubclass(kind, extension.AsyncConnection):
            return lambda connection: connection.sync_connection
        if issubclass(kind, extension.async_scoped_session):
            return _session_of_scope
    return None


def _session_of_scope(scoped: Any) -> Session | None:
    try:
        session = scoped() if scoped.registry.has() else None
    except RuntimeError:
        # The caller is outside of any scope, such as Flask's application context.
        return None
    return getattr(session, "sync_session", session)


def _reads_committed(source: Session | Connection) -> bool:
    if isinstance(source, Connection):
        return transaction_of(source).reads_committed()
    if isinstance(source.bind, Connection) and not _reads_committed(source.bind):
        return False
    return not source.in_transaction() or _use(source).reads_committed()


def _use(session: Session) -> Transaction:
    transaction = _transactions.get(session)
    if transaction is None:
        transaction = _transactions[session] = Transaction(session, is_known=False)
    if transaction not in _used.get():
        _used.set((*open_transactions(), transaction))
        transaction.is_shared = True
        transaction.writes += [removal for removal in _removals.get() if removal.made_at > transaction.began]
    return transaction


@event.listens_for(Session, "after_transaction_create")
@observer
def _created(session: Session, created: SessionTransaction) -> None:
    if created.parent is None:
        transaction = _transactions[session] = Transaction(session, is_known=True)
        _used.set((*open_transactions(), transaction))
    _use(session)


@event.listens_for(Session, "after_begin")
@observer
def _connected(session: Session, _: SessionTransaction, connection: Connection) -> None:
    connections = _use(session).connections
    if transaction_of(connection) not in connections:
        connections.append(transaction_of(connection))


@event.listens_for(Session, "do_orm_execute")
@observer
def _executing(execution: ORMExecuteState) -> None:
    if execution.session.in_transaction():
        _use(execution.session)


@event.listens_for(Session, "after_commit")
@observer
def _committed(session: Session) -> None:
    if not session.in_nested_transaction():
        _use(session).is_committed = True


@event.listens_for(Session, "after_rollback")
@observer
def _rolled_back(session: Session) -> None:
    if savepoint := session.get_nested_transaction():
        transaction = _use(session)
        transaction.writes = [write for write in transaction.writes if weakref.ref(savepoint) not in write.savepoints]


@event.listens_for(Session, "after_transaction_end")
@observer
def _ended(session: Session, ended: SessionTransaction) -> None:
    """By now the session has returned its connections, so a slow removal holds none."""
    transaction = _transactions.pop(session, None) if ended.parent is None else None
    if transaction is None or not transaction.is_committed:
        return
    writes = [write.send for write in transaction.writes]
    if transaction.is_shared and any(connection.has_written for connection in transaction.connections):
        writes += _removals_of_other_contexts(transaction)
    if not writes:
        return
    extension = sys.modules.get("sqlalchemy.ext.asyncio")
    if extension and extension.async_session(session):
        # SQLAlchemy 2.1 has renamed it.
        wait = getattr(concurrency, "await_", None) or concurrency.await_only
        wait(asyncio.shield(asyncio.to_thread(_send, writes)))
    else:
        _send(writes)


def _removals_of_other_contexts(transaction: Transaction) -> list[Invalidation]:
    """A context can change a row of a shared session without any event, so each removal may belong to it."""
    recent = _recent_removals.copy()
    own = {id(write.send) for write in transaction.writes}
    since = list(itertools.takewhile(lambda removal: removal[0] >= transaction.began, reversed(recent)))
    if len(since) == _MAX_RECENT_REMOVALS:
        logger.warning("only the last %d removals of other threads and tasks are repeated after a commit", len(since))
    return merged(invalidation for _, invalidation in since if id(invalidation) not in own)


def _send(writes: list[Callable[[], None]]) -> None:
    """Raises nothing, because an exception from commit() would tell its caller that nothing was committed."""
    remaining = iter(writes)
    try:
        for write in remaining:
            try:
                write()
            except CacheError as error:
                logger.error("a write after a commit has failed, so the cache may have an old value: %s", error)
                if isinstance(error, UnavailableError):
                    break
    finally:
        for write in remaining:
            postpone_write(write)


def _watch_identity_maps() -> None:
    """A session answers with the rows that it already has, however old, and has no event for that."""
    kind: Any = type(Session().identity_map)
    original = kind.get

    def get(identity_map: object, key: object, default: object = None) -> object:
        row = original(identity_map, key, default)
        if _sources.running.get():
            _record_row((id(identity_map), key), None if row is default else row)
        return row

    kind.get = get


@observer
def _record_row(key: tuple[int, object], row: object) -> None:
    state = None if row is None else instance_state(row)
    for sources in _sources.current():
        if state is not None and key not in sources.rows and (state.modified or not state.expired):
            sources.has_old_data = True
        sources.rows.add(key)


_watch_identity_maps()
