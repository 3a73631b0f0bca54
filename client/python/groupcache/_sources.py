"""Records what the running getters have read, to decide whether other callers may get their results."""

import enum
import time
from collections.abc import Callable, Hashable
from contextvars import ContextVar
from typing import Any

# Outermost first. What a nested getter reads is also part of the results around it.
running: ContextVar[tuple["Sources", ...]] = ContextVar("groupcache_sources", default=())


class OtherSessions(enum.Enum):
    """The database sessions that a run has used, but that are not in its arguments."""

    NONE = enum.auto()
    CLOSED = enum.auto()
    """Their transactions have ended with the run."""
    OPEN = enum.auto()
    """They may be the caller's, such as a global one."""


class Sources:
    """What one run of a getter has read. It is a context manager around that run."""

    def __init__(self, group: str, keys: list[bytes]) -> None:
        self.group = group
        self.keys = keys
        self.started = time.monotonic()
        self.is_running = True
        self.has_old_data = False
        self.rows: set[Hashable] = set()
        self.write_checks: set[Callable[[], bool]] = set()
        """For each transaction that it has used: whether that has uncommitted writes."""
        self.transactions: set[Any] = set()
        """Those of SQLAlchemy's connections in which it has run statements."""
        self.passed_on: set[object] = set()
        """The sessions and connections that it has passed to cached functions. None stands for an unknown one."""

    def __enter__(self) -> "Sources":
        self._outer = running.get()
        running.set((*current(), self))
        return self

    def __exit__(self, *_: object) -> None:
        self.is_running = False
        # reset() would fail if an abandoned task is collected in another context.
        running.set(self._outer)

    def are_committed(self) -> bool:
        return not self.has_old_data and not any(has_writes() for has_writes in self.write_checks.copy())


def current() -> list[Sources]:
    # A task that a getter has started can outlive it.
    return [sources for sources in running.get() if sources.is_running]


def is_loading(group: str, key: bytes) -> bool:
    """Returns whether the caller is inside the getter of this key, and so would wait for itself."""
    return bool(running.get()) and any(sources.group == group and key in sources.keys for sources in current())
