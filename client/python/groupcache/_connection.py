"""Gives each process its own Rust client, from its first call until it exits."""

import atexit
import contextlib
import os
import pickle
import socket
import sys
import weakref
from collections.abc import Callable
from typing import NoReturn

from groupcache import _calls, _native
from groupcache._backend import Call
from groupcache._native import process_id
from groupcache._stats import GroupStats, reset

# Bounds the delay of an exit without failed removals. The lease of a node that does not answer expires by itself.
_CLOSE_SECONDS = 2.0

# Unlike a WeakSet, it can be copied while another thread adds to it.
_connections: "set[weakref.ref[Connection]]" = set()


class Connection:
    """The backend for a real cluster. It takes no lock, because a fork could copy one while it is held."""

    def __init__(self, settings: _native.Settings, group_stats: dict[str, GroupStats]) -> None:
        self.trace_context: Callable[[], tuple[str, str] | None] | None = None
        self._settings = settings
        self._group_stats = group_stats
        self._stats_pid = process_id()
        # Of the clients that this process has closed.
        self._lost_removals = 0
        # By process id, because servers such as uWSGI fork without running Python's hooks.
        self._clients: dict[int, _native.Client] = {}
        _connections.add(weakref.ref(self, _connections.discard))

    def __reduce__(self) -> NoReturn:
        raise pickle.PicklingError(
            "a groupcache client, or a group or cached function of one, cannot be copied to another process: create it"
            " at the top level of a module that the workers can import, and use it through a function of that module"
        )

    def lookup_near(self, group: str, key: bytes, /) -> _native.Lookup | None:
        client = self._clients.get(process_id())
        return None if client is None else client.lookup_near(group, key)

    def start(
        self, request: _native.Request, options: _native.Options, depth: int, waker: _native.Waker, call_id: int, /
    ) -> Call:
        client = self._clients.get(process_id()) or self._connect()
        if self.trace_context is not None and (trace := self.trace_context()):
            options = _native.Options(options.group, options.timeout, options.fallback, trace)
        return client.start(request, options, depth, waker, call_id)

    def stats(self) -> dict[str, int]:
        client = self._clients.get(process_id())
        stats = {} if client is None else client.stats()
        stats["lost_removals"] = stats.get("lost_removals", 0) + self._lost_removals
        return stats

    def close(self) -> None:
        if client := self._clients.pop(process_id(), None):
            _calls.run(client.start, _native.Request.Close(), self._close_options(client))
            self._lost_removals += client.stats()["lost_removals"]

    def start_last_attempt(self) -> None:
        """Lets the failed removals of several clients share one timeout. `close` must follow."""
        if (client := self._clients.get(process_id())) and _has_pending_removals(client):
            client.start(_native.Request.Close(), self._close_options(client), 0, _native.Waker(), 0).close()

    def __del__(self) -> None:
        # Otherwise it closes in the background, where an exit would lose the removals without a warning.
        if any(pid == process_id() and _has_pending_removals(client) for pid, client in self._clients.items()):
            self.close()

    def pause(self) -> None:
        if client := self._clients.get(process_id()):
            client.pause()

    def resume(self) -> None:
        if client := self._clients.get(process_id()):
            client.resume()

    def discard_inherited(self) -> None:
        """The parent acknowledges the invalidations of these copies, so a child that served them would be stale."""
        if self._stats_pid != process_id():
            self._stats_pid = process_id()
            self._lost_removals = 0
            for stats in self._group_stats.copy().values():
                reset(stats)
        for pid in list(self._clients):
            if pid != process_id() and (client := self._clients.pop(pid, None)):
                for descriptor, ports in client.sockets().items():
                    _close_inherited_socket(descriptor, ports)

    def _close_options(self, client: _native.Client) -> _native.Options:
        timeout = self._settings.write_timeout
        return _native.Options("", timeout if _has_pending_removals(client) else min(timeout, _CLOSE_SECONDS), False)

    def _connect(self) -> _native.Client:
        self.discard_inherited()
        if "multiprocessing.util" in sys.modules:
            _close_at_end_of_worker(self)
        if signals := sys.modules.get("celery.signals"):
            # Its workers run neither atexit nor the finalizers of multiprocessing.
            signals.worker_process_shutdown.connect(_at_exit)
        # Of several threads, the first one wins. The other clients close when they are dropped.
        return self._clients.setdefault(process_id(), _native.Client(self._settings))


def _has_pending_removals(client: _native.Client) -> bool:
    return client.stats()["pending_removals"] > 0


def _close_inherited_socket(descriptor: int, ports: tuple[int, int]) -> None:
    """While a child holds its parent's socket, the node cannot see that the parent has died."""
    # The connection may have ended before the fork, and the descriptor may be another file by now.
    with contextlib.suppress(OSError):
        if _ports_of(descriptor) == ports:
            os.close(descriptor)


def _ports_of(descriptor: int) -> tuple[int, int] | None:
    if os.get_blocking(descriptor):
        # Not one of ours, and a default timeout would make the socket object change its mode.
        return None
    borrowed = socket.SocketType(fileno=descriptor)
    try:
        if borrowed.family not in (socket.AF_INET, socket.AF_INET6):
            return None
        return borrowed.getsockname()[1], borrowed.getpeername()[1]
    finally:
        borrowed.detach()


def _close_at_end_of_worker(connection: Connection) -> None:
    """A worker of multiprocessing ends with os._exit, which skips atexit."""
    from multiprocessing.util import Finalize, register_after_fork

    def register(connection: Connection) -> None:
        Finalize(connection, _close, args=(weakref.ref(connection),), exitpriority=0)

    register(connection)
    # A worker forgets the finalizers from the import of its main module.
    register_after_fork(connection, register)


def _close(reference: "weakref.ref[Connection]") -> None:
    if connection := reference():
        connection.close()


def _open_connections() -> list[Connection]:
    return [connection for reference in _connections.copy() if (connection := reference())]


def _before_fork() -> None:
    for connection in _open_connections():
        connection.pause()


def _after_fork_in_parent() -> None:
    for connection in _open_connections():
        connection.resume()


def _after_fork_in_child() -> None:
    for connection in _open_connections():
        connection.discard_inherited()


def _at_exit(**_: object) -> None:
    for connection in _open_connections():
        connection.start_last_attempt()
    for connection in _open_connections():
        connection.close()


os.register_at_fork(before=_before_fork, after_in_parent=_after_fork_in_parent, after_in_child=_after_fork_in_child)
atexit.register(_at_exit)
