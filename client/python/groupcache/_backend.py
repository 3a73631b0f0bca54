"""The interface of a real and a fake cluster."""

from dataclasses import dataclass
from typing import Literal, Protocol

from groupcache._native import Done, Failure, Load, Loaded, Lookup, Options, Request, Waker

Mode = Literal["on", "bypass", "off"]


class Call(Protocol):
    """A call in progress. No method blocks."""

    def poll(self) -> Load | Done | Failure | None:
        """Returns the next event. After None, the waker reports when there is one."""

    def reply(self, results: list[Loaded | str], /) -> None:
        """Answers the last Load with a result, or the text of an error, for each key."""

    def close(self) -> None:
        """Ends the call. Its unanswered loads pass to other callers."""


class Backend(Protocol):
    def lookup_near(self, group: str, key: bytes, /) -> Lookup | None: ...

    def start(self, request: Request, options: Options, depth: int, waker: Waker, call_id: int, /) -> Call: ...

    def stats(self) -> dict[str, int]: ...

    def close(self) -> None: ...


@dataclass(slots=True, eq=False)
class BackendSlot:
    """Lets a test replace the backend of functions that were decorated at import."""

    backend: Backend
    mode: Mode
    paused_until: float = 0
    """After a failure, the removals in transactions are postponed until then."""
