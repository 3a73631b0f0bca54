"""What the calls to one group share: the backend, the codec and the options."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Generic

from groupcache import _native
from groupcache._backend import BackendSlot
from groupcache._codecs import Codec
from groupcache._errors import CodecError
from groupcache._native import Options
from groupcache._stats import GroupStats
from groupcache._transactions import Transactions
from groupcache._values import Loaded, Seconds, T, to_list, to_seconds, ttl_seconds


@dataclass(frozen=True, slots=True)
class Handle(Generic[T]):
    slot: BackendSlot
    group: str
    options: Options
    codec: Codec[T]
    stats: GroupStats
    transactions: Transactions | None

    def with_timeout(self, timeout: Seconds) -> "Handle[T]":
        return replace(self, options=Options(self.group, to_seconds("timeout", timeout), self.options.fallback))

    def with_fallback(self, enabled: bool) -> "Handle[T]":
        return replace(self, options=Options(self.group, self.options.timeout, enabled))

    def in_transaction(self) -> bool:
        return self.transactions is not None and self.transactions.is_active()

    async def in_transaction_async(self) -> bool:
        return self.transactions is not None and await self.transactions.call_from_coroutine(self.in_transaction)

    def encode_loaded(self, loaded: Loaded[T]) -> _native.Loaded:
        data = self.encode(loaded.value)
        tags = to_list("tags", loaded.tags)
        return _native.Loaded(data, ttl_seconds(loaded.ttl), tags, loaded.content_type, loaded.source_version)

    def encode(self, value: T) -> bytes:
        try:
            return self.codec.encode(value)
        except CodecError:
            raise
        except Exception as error:
            if not _fails(self.codec.encode, value):
                raise
            raise CodecError(f"cannot encode a value for the group {self.group!r}: {error}") from error

    def decode(self, data: bytes) -> T:
        try:
            return self.codec.decode(data)
        except Exception as error:
            if not _fails(self.codec.decode, data):
                raise
            raise CodecError(f"cannot decode a value of the group {self.group!r}: {error}") from error


def _fails(convert: Callable[[T], object], value: T) -> bool:
    """Tells a codec's error from that of a signal handler, such as a task's time limit, which does not repeat."""
    try:
        convert(value)
    except Exception:
        return True
    return False
