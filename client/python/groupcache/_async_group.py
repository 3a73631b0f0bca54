"""The asyncio calls to one group."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Generic

from groupcache._handle import Handle
from groupcache._native import Request
from groupcache._reads import AsyncGetter, GetterResult, encode_keys, in_order, read_async, read_value_async
from groupcache._sending import send_async
from groupcache._values import Entry, K, Key, Loaded, Seconds, T, encode_key, ttl_seconds
from groupcache._writes import invalidate_async, key_removals, prefix_removals, send_after_commit_async, tag_removals


class AsyncGroup(Generic[T]):
    """A group with values of one type, from `Client.async_group`. Tasks and event loops can share it."""

    def __init__(self, handle: Handle[T]) -> None:
        self._handle = handle

    def with_timeout(self, timeout: Seconds) -> AsyncGroup[T]:
        """Returns the same group with another timeout for reads and writes."""
        return AsyncGroup(self._handle.with_timeout(timeout))

    def with_fallback(self, enabled: bool = True) -> AsyncGroup[T]:
        """Returns the same group, which runs getters directly while the cluster is unavailable."""
        return AsyncGroup(self._handle.with_fallback(enabled))

    async def get(self, key: Key) -> T | None:
        """Returns the value, or None if the key does not exist."""
        return await read_value_async(self._handle, encode_key(key))

    async def get_entry(self, key: Key) -> Entry[T] | None:
        """Like `get`, with the value's metadata."""
        encoded = encode_key(key)
        result = await read_async(self._handle, [encoded])
        return result.entry(encoded)

    async def get_many(self, keys: Iterable[K]) -> dict[K, T]:
        """Returns the keys that exist. Raises BatchError, which has the other values, if any key fails."""
        originals = encode_keys(keys)
        result = await read_async(self._handle, list(originals))
        return result.values(originals)

    async def get_or_load(self, key: K, getter: Callable[[K], Awaitable[T | Loaded[T] | None]]) -> T | None:
        """Returns the value. On a miss, one of the waiting callers of all processes runs its getter.

        The getter must read its source when it is called, and returns None if the key does not exist. Its own caller
        gets its exception, and the others get a LoaderError.
        """
        return await read_value_async(self._handle, encode_key(key), _for_key(key, getter))

    async def get_or_load_entry(
        self, key: K, getter: Callable[[K], Awaitable[T | Loaded[T] | None]]
    ) -> Entry[T] | None:
        """Like `get_or_load`, with the value's metadata."""
        result = await read_async(self._handle, [encode_key(key)], _for_key(key, getter))
        return result.entry(encode_key(key))

    async def get_or_load_many(
        self, keys: Iterable[K], getter: Callable[[list[K]], Awaitable[Mapping[K, GetterResult[T]]]]
    ) -> dict[K, T]:
        """Like `get_many`. The getter gets the missing keys, usually once per node, and returns those that exist.

        An exception in place of a value fails only that key.
        """
        originals = encode_keys(keys)

        async def load(missing: list[bytes]) -> list[GetterResult[T]]:
            wanted = [originals[key] for key in missing]
            return in_order(wanted, await getter(wanted.copy()))

        result = await read_async(self._handle, list(originals), load)
        return result.values(originals)

    async def set(
        self,
        key: Key,
        value: T,
        *,
        ttl: Seconds | None = None,
        tags: Iterable[str] = (),
        content_type: str | None = None,
        source_version: int | None = None,
    ) -> None:
        """Stores a value, and invalidates the old one everywhere. `ttl` can shorten the group's TTL."""
        encoded = self._handle.encode_loaded(Loaded(value, ttl, tags, content_type, source_version))
        await send_after_commit_async(self._handle, [Request.Set(encode_key(key), encoded)])

    async def remove(self, key: Key, *, source_version: int | None = None) -> None:
        """Invalidates a key. Once this has succeeded, no process reads the old value. Change the source first."""
        await send_after_commit_async(self._handle, [Request.Remove(encode_key(key), source_version)])

    async def remove_many(self, keys: Iterable[Key]) -> None:
        """Invalidates any number of keys."""
        await send_after_commit_async(self._handle, key_removals(keys))

    async def remove_tags(self, *tags: str | Iterable[str]) -> None:
        """Invalidates the entries that have any of these tags."""
        await invalidate_async(self._handle, tag_removals(tags))

    async def remove_prefixes(self, *prefixes: Key | Iterable[Key]) -> None:
        """Invalidates the keys that start with any of these prefixes."""
        await invalidate_async(self._handle, prefix_removals(prefixes))

    async def flush(self) -> None:
        """Invalidates all keys of the group."""
        await send_after_commit_async(self._handle, [Request.Flush()])

    async def set_if_missing(self, key: Key, value: T, *, ttl: Seconds | None = None) -> bool:
        """Returns whether it stored the value. Like all atomic operations, it needs a key-value group."""
        request = Request.SetIfMissing(encode_key(key), self._handle.encode(value), ttl_seconds(ttl))
        return bool(await send_async(self._handle, request))

    async def set_if_present(self, key: Key, value: T, *, ttl: Seconds | None = None) -> bool:
        """Replaces a value, and returns whether there was one."""
        request = Request.SetIfPresent(encode_key(key), self._handle.encode(value), ttl_seconds(ttl))
        return bool(await send_async(self._handle, request))

    async def compare_and_set(self, key: Key, etag: str, value: T, *, ttl: Seconds | None = None) -> bool:
        """Replaces the value that has this `Entry.etag`, and returns whether it did."""
        request = Request.CompareAndSet(encode_key(key), etag, self._handle.encode(value), ttl_seconds(ttl))
        return bool(await send_async(self._handle, request))

    async def compare_and_remove(self, key: Key, etag: str) -> bool:
        """Removes the value that has this `Entry.etag`, and returns whether it did."""
        return bool(await send_async(self._handle, Request.CompareAndRemove(encode_key(key), etag)))

    async def swap(self, key: Key, value: T, *, ttl: Seconds | None = None) -> T | None:
        """Stores a value, and returns the previous one."""
        request = Request.Swap(encode_key(key), self._handle.encode(value), ttl_seconds(ttl))
        previous = await send_async(self._handle, request)
        return None if previous is None else self._handle.decode(previous)

    async def take(self, key: Key) -> T | None:
        """Removes a key, and returns its value to only one of any concurrent callers."""
        previous = await send_async(self._handle, Request.Take(encode_key(key)))
        return None if previous is None else self._handle.decode(previous)

    async def add(self, key: Key, amount: int = 1, *, ttl: Seconds | None = None) -> int:
        """Adds to a counter, and returns the sum. A missing key starts at 0, and only then gets `ttl`."""
        return int(await send_async(self._handle, Request.Add(encode_key(key), amount, ttl_seconds(ttl))))

    async def expire(self, key: Key, ttl: Seconds | None) -> bool:
        """Resets the TTL, to the group's for None. Returns whether the key exists."""
        return bool(await send_async(self._handle, Request.Expire(encode_key(key), ttl_seconds(ttl))))


def _for_key(key: K, getter: Callable[[K], Awaitable[T | Loaded[T] | None]]) -> AsyncGetter[T]:
    async def load(_: list[bytes]) -> list[GetterResult[T]]:
        return [await getter(key)]

    return load
