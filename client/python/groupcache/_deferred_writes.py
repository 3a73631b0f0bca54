"""The writes that a transaction keeps until its commit."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from groupcache._backend import BackendSlot
from groupcache._errors import CacheError
from groupcache._handle import Handle
from groupcache._native import Request
from groupcache._sending import postpone, send
from groupcache._values import batches


@dataclass(frozen=True, eq=False)
class DeferredWrite:
    """A call sends it."""

    handle: Handle[Any]
    request: Request

    def __call__(self) -> None:
        send(self.handle, self.request)


class Invalidation(DeferredWrite):
    """A removal of values that can be loaded again, so that it does no harm to repeat it."""


def postpone_write(write: Callable[[], None]) -> None:
    """For an outage, in which each write would wait as long as the first."""
    if isinstance(write, DeferredWrite):
        postpone(write.handle, [write.request])
    else:
        # A subclass of Transactions has wrapped it.
        with suppress(CacheError):
            write()


def merged(invalidations: Iterable[Invalidation]) -> list[Invalidation]:
    """Joins the removals of each group's keys, and drops repeated ones."""
    keys: dict[tuple[BackendSlot, str], tuple[Handle[Any], dict[bytes, None]]] = {}
    others: dict[tuple[BackendSlot, str, str], Invalidation] = {}
    for invalidation in invalidations:
        handle = invalidation.handle
        request = invalidation.request
        if isinstance(request, Request.Remove | Request.RemoveMany):
            named = [request.key] if isinstance(request, Request.Remove) else request.keys
            keys.setdefault((handle.slot, handle.group), (handle, {}))[1].update(dict.fromkeys(named))
        else:
            content = [type(request), getattr(request, "tags", None), getattr(request, "prefixes", None)]
            others[handle.slot, handle.group, repr(content)] = invalidation
    joined = [
        Invalidation(handle, Request.RemoveMany(batch)) for handle, named in keys.values() for batch in batches(named)
    ]
    return [*joined, *others.values()]
