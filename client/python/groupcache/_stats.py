"""The statistics of a client in this process."""

from collections.abc import Mapping
from dataclasses import dataclass, fields


@dataclass(slots=True)
class GroupStats:
    """Counts the calls to one group. Reads count once per key."""

    near_hits: int = 0
    """Reads that needed no network call."""
    hits: int = 0
    """Reads that a node answered from its cache."""
    forwards: int = 0
    """Reads that a node passed on to the owner of the key."""
    loads: int = 0
    """Reads that waited for a loader or a getter."""
    bypasses: int = 0
    """Reads that ran their getter without the cache, as in a transaction."""
    getter_calls: int = 0
    writes: int = 0
    errors: int = 0
    uncacheable: int = 0
    """Results of cached functions that were not cached, because they could not be encoded."""


def count_read(stats: GroupStats, source: str) -> None:
    match source:
        case "loader":
            stats.loads += 1
        case "peer":
            stats.forwards += 1
        case _:
            stats.hits += 1


def reset(stats: GroupStats) -> None:
    for field in fields(stats):
        setattr(stats, field.name, 0)


@dataclass(frozen=True, slots=True)
class ClientStats:
    """The state and the counters of a client."""

    groups: Mapping[str, GroupStats]
    connections: int = 0
    retries: int = 0
    fallbacks: int = 0
    """Direct loads while the cluster was unavailable."""
    throttled: int = 0
    """Reads that were not sent, because their node was shedding load."""
    near_cache_entries: int = 0
    near_cache_bytes: int = 0
    pending_removals: int = 0
    """Keys, tags, prefixes and flushes whose removal has failed, and waits for a repeat."""
    lost_removals: int = 0
    """Those that were given up: they did not fit, were rejected, or were left when the client closed."""
