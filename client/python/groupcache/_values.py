"""The arguments and results of calls, and their checks."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Generic, TypeVar

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)
K = TypeVar("K", str, bytes)

Key = str | bytes
Seconds = float | timedelta

# The limits of a node for one call, with a margin for the encoding.
_BATCH_ITEMS = 1024
_BATCH_BYTES = 128 << 10
# As good as infinite, but overflows no clock.
_MAX_SECONDS = 1e9


@dataclass(frozen=True, slots=True)
class Loaded(Generic[T_co]):
    """The result of a getter that has more to say than the value."""

    value: T_co
    ttl: Seconds | None = None
    """It can shorten the group's TTL. With 0, the value is returned but not cached."""
    tags: Iterable[str] = ()
    content_type: str | None = None
    source_version: int | None = None


@dataclass(frozen=True, slots=True)
class Entry(Generic[T_co]):
    """A value with its metadata. Times are in seconds."""

    value: T_co
    etag: str
    age: float
    ttl: float | None
    """The time until it expires, or None if it does not."""
    is_stale: bool
    content_type: str | None
    source_version: int | None


def encode_key(key: Key) -> bytes:
    if isinstance(key, str):
        return key.encode("utf-8", "surrogatepass")
    if isinstance(key, bytes):
        return key
    raise TypeError(f"a key must be str or bytes, not {type(key).__name__}")


def to_seconds(name: str, duration: Seconds) -> float:
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if not isinstance(seconds, int | float):
        raise TypeError(f"{name} must be a number of seconds or a timedelta, not {duration!r}")
    if not seconds >= 0:
        raise ValueError(f"{name} must be 0 or more, not {duration!r}")
    return min(seconds, _MAX_SECONDS)


def ttl_seconds(ttl: Seconds | None) -> float | None:
    return None if ttl is None else to_seconds("ttl", ttl)


def to_list(name: str, items: Iterable[T]) -> list[T]:
    """Refuses a single string, which would pass for a list of its characters."""
    if isinstance(items, str | bytes):
        raise TypeError(f"{name} must be a list, such as [{items!r}]")
    return list(items)


def batches(keys: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Splits a list into calls that a node accepts."""
    batch: list[bytes] = []
    size = 0
    for key in keys:
        if batch and (len(batch) == _BATCH_ITEMS or size + len(key) > _BATCH_BYTES):
            yield batch
            batch = []
            size = 0
        batch.append(key)
        size += len(key)
    if batch:
        yield batch
