"""The types of the extension module, whose source is in ../src. Times are in seconds."""

from dataclasses import dataclass
from typing import Any, Literal

_Source = Literal["cache", "stale", "peer", "loader"]

def process_id() -> int: ...

class Settings:
    write_timeout: float
    def __init__(
        self,
        address: str,
        near_bytes: int,
        read_timeout: float,
        write_timeout: float,
        tls: tuple[bytes | None, str | None] | None,
        token: str | None,
        token_file: str | None,
    ) -> None: ...
    def with_zone(self, zone: str) -> Settings: ...
    def with_repeats(self, enabled: bool) -> Settings: ...

class Client:
    def __init__(self, settings: Settings) -> None: ...
    def lookup_near(self, group: str, key: bytes) -> Lookup | None: ...
    def start(self, request: Request, options: Options, depth: int, waker: Waker, call_id: int) -> Call: ...
    def stats(self) -> dict[str, int]: ...
    def sockets(self) -> dict[int, tuple[int, int]]: ...
    def pause(self) -> None: ...
    def resume(self) -> None: ...

class Call:
    def poll(self) -> Load | Done | Failure | None: ...
    def reply(self, results: list[Loaded | str]) -> None: ...
    def close(self) -> None: ...

class Waker:
    def fileno(self) -> int: ...
    def is_inherited(self) -> bool: ...
    def clear(self) -> None: ...
    def take(self) -> list[int]: ...

@dataclass(frozen=True)
class Options:
    group: str
    timeout: float | None
    fallback: bool
    trace: tuple[str, str] | None = None

@dataclass(frozen=True)
class Load:
    keys: list[bytes]

class Done:
    value: Any
    warnings: list[str]
    def __init__(self, value: object) -> None: ...

class Failure:
    kind: str
    message: str
    retry_after: float | None
    is_about_key: bool
    http_status: int | None
    location: str | None
    warnings: list[str]
    def __init__(self, kind: str, message: str) -> None: ...

@dataclass(frozen=True)
class Loaded:
    data: bytes | None
    ttl: float | None = None
    tags: list[str] = ...
    content_type: str | None = None
    source_version: int | None = None

class Lookup:
    data: bytes | None
    etag: str
    source: _Source
    age: float
    ttl: float | None
    content_type: str | None
    source_version: int | None
    def __init__(self, value: Loaded, source: _Source, age: float, ttl: float | None) -> None: ...

class Request:
    @dataclass(frozen=True)
    class Get(Request):
        keys: list[bytes]
        has_getter: bool

    @dataclass(frozen=True)
    class Reload(Request):
        keys: list[bytes]
        ages: list[float]

    @dataclass(frozen=True)
    class Set(Request):
        key: bytes
        value: Loaded

    @dataclass(frozen=True)
    class Remove(Request):
        key: bytes
        source_version: int | None

    @dataclass(frozen=True)
    class RemoveMany(Request):
        keys: list[bytes]

    @dataclass(frozen=True)
    class RemoveTags(Request):
        tags: list[str]

    @dataclass(frozen=True)
    class RemovePrefixes(Request):
        prefixes: list[bytes]

    @dataclass(frozen=True)
    class Flush(Request): ...

    @dataclass(frozen=True)
    class SetIfMissing(Request):
        key: bytes
        data: bytes
        ttl: float | None

    @dataclass(frozen=True)
    class SetIfPresent(Request):
        key: bytes
        data: bytes
        ttl: float | None

    @dataclass(frozen=True)
    class CompareAndSet(Request):
        key: bytes
        etag: str
        data: bytes
        ttl: float | None

    @dataclass(frozen=True)
    class CompareAndRemove(Request):
        key: bytes
        etag: str

    @dataclass(frozen=True)
    class Swap(Request):
        key: bytes
        data: bytes
        ttl: float | None

    @dataclass(frozen=True)
    class Take(Request):
        key: bytes

    @dataclass(frozen=True)
    class Add(Request):
        key: bytes
        amount: int
        ttl: float | None

    @dataclass(frozen=True)
    class Expire(Request):
        key: bytes
        ttl: float | None

    @dataclass(frozen=True)
    class Ready(Request):
        timeout: float

    @dataclass(frozen=True)
    class Close(Request): ...
