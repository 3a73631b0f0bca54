"""The client and its settings."""

import asyncio
import os
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, cast, get_args, overload

from groupcache import _calls
from groupcache._async_group import AsyncGroup
from groupcache._backend import BackendSlot, Mode
from groupcache._codecs import Bytes, Codec, Json
from groupcache._connection import Connection
from groupcache._decorator import Decorator
from groupcache._function_keys import Definitions
from groupcache._group import Group
from groupcache._handle import Handle
from groupcache._keys import Template
from groupcache._native import Options, Request, Settings
from groupcache._off import OffBackend
from groupcache._routing import refuse_old_sqlalchemy, sqlalchemy_sessions
from groupcache._stats import ClientStats, GroupStats
from groupcache._transactions import Transactions, django_transactions
from groupcache._values import Seconds, T, to_list, to_seconds, ttl_seconds


@dataclass(frozen=True)
class Tls:
    """How to verify the nodes' certificates."""

    ca_file: str | os.PathLike[str] | None = None
    """The trusted CAs, as PEM. The default is those of the system."""
    server_name: str | None = None
    """The default is the host of the address."""


class Client:
    """A client for one cluster. Create one, and share it among threads, event loops and forked workers.

    Each process connects at its first call, and disconnects when it exits.

    Args:
        address: `host:port`, or several separated by commas. `https://` enables TLS.
        near_cache_bytes: The memory of each process for values of groups with `nearCache: Leased`. 0 disables it.
        fallback: Whether getters run directly while the cluster is unavailable.
        read_timeout: How long a read waits for the cluster and for the getters of other callers.
        write_timeout: How long a write waits. An unreachable node delays it by about 5 s.
        repeat_failed_removals: Whether the client repeats, in the background, the invalidation of a removal, a `flush`
            or a `set` that has failed or was canceled. The call still raises. A key-value group is never changed.
        tls: Enables TLS, also with a private CA.
        token: The bearer token. Without it or `token_file`, the environment variable GROUPCACHE_TOKEN is used.
        token_file: A file with the bearer token, which is reloaded every second.
        zone: The zone of this process. Groups with a copy in each zone are read in this one. The default is the
            environment variable GROUPCACHE_ZONE.
        transactions: Tells the client when its caller is in a database transaction. Cached functions and getters
            follow those of Django and SQLAlchemy without it.
        strict: Whether a result that cannot be cached raises a CodecError, instead of being returned uncached.
        mode: With "bypass", cached functions and getters run directly, but writes are sent. With "off", the client
            connects to nothing. The default is the environment variable GROUPCACHE_MODE, or "on".
    """

    def __init__(
        self,
        address: str,
        *,
        near_cache_bytes: int = 32 << 20,
        fallback: bool = False,
        read_timeout: Seconds = 5,
        write_timeout: Seconds = 10,
        repeat_failed_removals: bool = True,
        tls: Tls | None = None,
        token: str | None = None,
        token_file: str | os.PathLike[str] | None = None,
        zone: str | None = None,
        transactions: Transactions | None = None,
        strict: bool = False,
        mode: Mode | None = None,
    ) -> None:
        if mode is None:
            mode = cast(Mode, os.environ.get("GROUPCACHE_MODE") or "on")
        if mode not in get_args(Mode):
            raise ValueError(f"mode or GROUPCACHE_MODE must be one of {get_args(Mode)}, not {mode!r}")
        if token is not None and token_file is not None:
            raise ValueError("pass either token or token_file")
        if near_cache_bytes < 0:
            raise ValueError("near_cache_bytes must be 0 or more")
        trust = None
        if tls is not None:
            trust = (None if tls.ca_file is None else Path(tls.ca_file).read_bytes(), tls.server_name)
        settings = Settings(
            address,
            near_cache_bytes,
            to_seconds("read_timeout", read_timeout),
            to_seconds("write_timeout", write_timeout),
            trust,
            token,
            None if token_file is None else os.path.abspath(token_file),
        )
        if zone is not None:
            settings = settings.with_zone(zone)
        settings = settings.with_repeats(repeat_failed_removals)
        self._group_stats: dict[str, GroupStats] = {}
        self._connection = Connection(settings, self._group_stats)
        self._slot = BackendSlot(OffBackend() if mode == "off" else self._connection, mode)
        self._strict = strict
        self._definitions: Definitions = {}
        self._fallback = fallback
        self._transactions = transactions

    def cached(
        self,
        group: str,
        *,
        ttl: Seconds | None = None,
        tags: Iterable[str] | Callable[[Any], Iterable[str]] = (),
        key: str | Callable[..., str] | None = None,
        ignore: Iterable[str] = (),
        codec: Codec[Any] | None = None,
        timeout: Seconds | None = None,
        fallback: bool | None = None,
        version: str | int | None = None,
        session: Callable[[], Any] | None = None,
    ) -> Decorator:
        """Caches the results of a function or a coroutine function in a group with `loader: Caller`.

        On a miss, one of the waiting callers of all processes runs the function, in its own thread or task. After
        `function.remove(arguments)`, no process reads the old result.

        Args:
            group: The name of the group. Functions can share one.
            ttl: Shortens the group's TTL.
            tags: Templates of the arguments, such as `["team:{team_id}"]`, or a function of the result.
            key: A template such as `"user:{user_id}"`, or a function of the arguments. The default is the
                function's module, name and arguments.
            ignore: The parameters on which the result does not depend, such as `self` or a connection pool.
            codec: The default is JSON of the function's return type.
            timeout: Replaces the client's timeouts.
            fallback: Replaces the client's setting.
            version: Separates the results of builds. Removals reach all versions.
            session: Returns the caller's SQLAlchemy session, if it is no argument.
        """
        handle = self._handle(group, Bytes())
        refuse_old_sqlalchemy(handle)
        if timeout is not None:
            handle = handle.with_timeout(timeout)
        if fallback is not None:
            handle = handle.with_fallback(fallback)
        if not isinstance(key, str | None) and not callable(key):
            raise TypeError('key must be a function or a template of the arguments, such as "user:{user_id}"')
        return Decorator(
            handle=handle,
            codec=codec,
            ttl=ttl_seconds(ttl),
            tags=tags if callable(tags) else [Template(tag) for tag in to_list("tags", tags)],
            key=Template(key) if isinstance(key, str) else key,
            version=version,
            session=session,
            definitions=self._definitions,
            ignore=to_list("ignore", ignore),
        )

    @overload
    def group(self, name: str) -> Group[Any]: ...

    @overload
    def group(self, name: str, codec: Codec[T]) -> Group[T]: ...

    def group(self, name: str, codec: Codec[Any] | None = None) -> Group[Any]:
        """Returns the blocking calls to a group. The default codec is plain JSON."""
        return Group(self._handle(name, codec or Json()))

    @overload
    def async_group(self, name: str) -> AsyncGroup[Any]: ...

    @overload
    def async_group(self, name: str, codec: Codec[T]) -> AsyncGroup[T]: ...

    def async_group(self, name: str, codec: Codec[Any] | None = None) -> AsyncGroup[Any]:
        """Returns the asyncio calls to a group. The default codec is plain JSON."""
        return AsyncGroup(self._handle(name, codec or Json()))

    def ready(self, timeout: Seconds = 5) -> None:
        """Waits until a node is connected, or raises an UnavailableError that says why none is."""
        request = Request.Ready(to_seconds("timeout", timeout))
        _calls.run(self._slot.backend.start, request, Options("", None, False))

    async def aready(self, timeout: Seconds = 5) -> None:
        """Like `ready`, for asyncio."""
        request = Request.Ready(to_seconds("timeout", timeout))
        await _calls.run_async(self._slot.backend.start, request, Options("", None, False))

    def stats(self) -> ClientStats:
        """Returns a snapshot of the statistics."""
        groups = {name: replace(stats) for name, stats in self._group_stats.copy().items()}
        return ClientStats(groups, **self._slot.backend.stats())

    def close(self) -> None:
        """Disconnects, and releases the near cache so that no removal waits for it. A later call connects again.

        Failed removals get a last attempt, for at most `write_timeout`. Those that are left are logged as lost.
        """
        self._slot.backend.close()

    async def aclose(self) -> None:
        """Like `close`, for asyncio."""
        await asyncio.to_thread(self.close)

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> "Client":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def _handle(self, group: str, codec: Codec[T]) -> Handle[T]:
        if not isinstance(group, str):
            raise TypeError(f'expected the name of a group, as in cached("users"), not {group!r}')
        if isinstance(codec, type):
            raise TypeError(f"expected a codec such as Text() or Json(User), not the class {codec.__name__}")
        stats = self._group_stats.setdefault(group, GroupStats())
        # As early as possible, because a transaction that is already open counts as having written.
        sqlalchemy_sessions()
        django_transactions()
        options = Options(group, None, self._fallback)
        return Handle(self._slot, group, options, codec, stats, self._transactions, self._strict)
