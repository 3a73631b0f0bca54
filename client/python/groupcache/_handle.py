"""What the calls to one group share: the backend, the codec and the options."""

from dataclasses import dataclass, replace
from typing import Any, Generic, NoReturn

from groupcache import _native
from groupcache._backend import BackendSlot
from groupcache._codecs import Codec, EntryCodec
from groupcache._errors import CodecError
from groupcache._fields import fingerprint_of
from groupcache._native import Options
from groupcache._signals import raised_by_signal_handler
from groupcache._stats import GroupStats
from groupcache._transactions import Transactions, django_transactions
from groupcache._values import Loaded, Seconds, T, to_list, to_seconds, ttl_seconds


@dataclass(frozen=True, slots=True)
class Handle(Generic[T]):
    slot: BackendSlot
    group: str
    options: Options
    codec: Codec[T]
    stats: GroupStats
    declared_transactions: Transactions | None
    strict: bool = False
    entries: EntryCodec | None = None
    """Replaces the codec for a cached function."""

    @property
    def transactions(self) -> Transactions | None:
        # An application may create its client before it configures Django.
        return self.declared_transactions or django_transactions()

    def with_timeout(self, timeout: Seconds) -> "Handle[T]":
        return replace(self, options=Options(self.group, to_seconds("timeout", timeout), self.options.fallback))

    def with_fallback(self, enabled: bool) -> "Handle[T]":
        return replace(self, options=Options(self.group, self.options.timeout, enabled))

    def encode_loaded(self, loaded: Loaded[T]) -> _native.Loaded:
        if self.entries is None:
            data = self.encode(loaded.value)
            content_type = loaded.content_type or fingerprint_of(self.codec)
        else:
            try:
                data, content_type = self.entries.encode_entry(loaded.value)
            except Exception as error:
                self._raise("encode", error)
        tags = to_list("tags", loaded.tags)
        return _native.Loaded(data, ttl_seconds(loaded.ttl), tags, content_type, loaded.source_version)

    def decode_lookup(self, lookup: _native.Lookup) -> Any:
        """Returns None if the key does not exist."""
        data = lookup.data
        if data is None:
            return None
        try:
            if self.entries is None:
                return self.codec.decode(data)
            return self.entries.decode_entry(data, lookup.content_type)
        except Exception as error:
            self._raise("decode", error)

    def encode(self, value: T) -> bytes:
        try:
            return self.codec.encode(value)
        except Exception as error:
            self._raise("encode", error)

    def decode(self, data: bytes) -> T:
        try:
            return self.codec.decode(data)
        except Exception as error:
            self._raise("decode", error)

    def _raise(self, verb: str, error: Exception) -> NoReturn:
        if isinstance(error, CodecError) or raised_by_signal_handler(error):
            raise error
        raise CodecError(f"cannot {verb} a value of the group {self.group!r}: {error}") from error
