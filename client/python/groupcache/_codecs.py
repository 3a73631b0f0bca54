"""Converts values to bytes and back."""

import hmac
import math
import pickle
from collections.abc import Sequence
from types import EllipsisType
from typing import Any, Generic, NewType, Protocol, cast, overload

from groupcache import _framing
from groupcache._classes import Shape, fields_of
from groupcache._errors import CodecError
from groupcache._typed import Reader, Registry
from groupcache._values import T, encode_key

_REMEDY = "declare the exact type, use a dataclass or a pydantic model, or pass a codec: Bytes() or Pickle()"
# No pickle starts with it, so a codec without a secret refuses a signed value.
_SIGNED = b"\xfd"
_SIGNATURE_END = len(_SIGNED) + 32


class Codec(Protocol[T]):
    """Converts values of one type. Its exceptions become the cause of a CodecError."""

    def encode(self, value: T, /) -> bytes: ...

    def decode(self, data: bytes, /) -> T: ...


class EntryCodec(Protocol):
    """Converts the results of a cached function, which also need the entry's content type."""

    variant: str
    """Calls with the same key share their results and exceptions only if this is equal too."""

    def encode_entry(self, value: Any, /) -> tuple[bytes, str]: ...

    def decode_entry(self, data: bytes, content_type: str | None, /) -> Any: ...


class Bytes:
    """Stores bytes as they are."""

    def encode(self, value: bytes, /) -> bytes:
        return bytes(memoryview(value))

    def decode(self, data: bytes, /) -> bytes:
        return data


class Text:
    """Stores strings as UTF-8."""

    def encode(self, value: str, /) -> bytes:
        return value.encode()

    def decode(self, data: bytes, /) -> str:
        return data.decode()


class Pickle:
    """Stores nearly any object. Without a secret, whoever can write to the group can run code in this process.

    Args:
        secret: Signs values with HMAC-SHA256, and refuses all others. Of a list, the first signs and all verify.
    """

    _keys: Sequence[bytes] = ()

    def __init__(self, *, secret: str | bytes | Sequence[str | bytes] | EllipsisType = ...) -> None:
        # None is not the default, because a missing environment variable must not turn the signature off.
        if secret is ...:
            return
        secrets = [secret] if isinstance(secret, str | bytes) else secret
        if not secrets or not all(secrets):
            raise ValueError("the secret must not be empty or None")
        # The application may sign other data with the same secret.
        self._keys = [hmac.digest(encode_key(each), b"groupcache.Pickle", "sha256") for each in secrets]

    def encode(self, value: Any, /) -> bytes:
        # A fixed protocol, so that all supported versions of Python read each other's values.
        data = pickle.dumps(value, protocol=5)
        return _signature(self._keys[0], data) + data if self._keys else data

    def decode(self, data: bytes, /) -> Any:
        if self._keys:
            signature = data[:_SIGNATURE_END]
            data = data[_SIGNATURE_END:]
            if not any(hmac.compare_digest(signature, _signature(key, data)) for key in self._keys):
                raise CodecError("the value is not signed with the secret")
        return pickle.loads(data)


def _signature(key: bytes, data: bytes) -> bytes:
    return _SIGNED + hmac.digest(key, data, "sha256")


class Json(Generic[T]):
    """Stores JSON, and converts it to any type that pydantic supports, such as `list[User] | None`."""

    @overload
    def __init__(self, value_type: type[T]) -> None: ...

    @overload
    def __init__(self: "Json[Any]", value_type: object = ...) -> None: ...

    def __init__(self, value_type: object = Any) -> None:
        # It takes longer to import than all the rest, and other codecs do not need it.
        import pydantic

        self.value_type = value_type
        config = pydantic.ConfigDict(ser_json_inf_nan="constants", ser_json_bytes="base64", val_json_bytes="base64")
        try:
            # pydantic accepts a configuration for a dataclass only inside another type.
            adapter = pydantic.TypeAdapter(cast(Any, NewType)("value", value_type), config=config)
        except pydantic.PydanticUserError as error:
            raise CodecError(f"{value_type} has no JSON form: {_REMEDY}") from error
        self._serializer = adapter.serializer
        self._validator = adapter.validator
        self._schema = adapter.core_schema

    def encode(self, value: T, /) -> bytes:
        try:
            data = self.dump(value)
            decoded = self.decode(data)
        except ValueError as error:
            raise CodecError(f"cannot store this {type(value).__name__} as JSON: {_REMEDY}\n{error}") from error
        # Otherwise a tuple could silently become a list, a date a string, or an object one of its base class.
        if not _is_same(value, decoded):
            raise CodecError(f"this {type(value).__name__} would change as JSON of {self.value_type}: {_REMEDY}")
        return data

    def decode(self, data: bytes, /) -> T:
        try:
            value: T = self._validator.validate_json(data, by_alias=False, by_name=True)
        except ValueError:
            # A group can read the entries of cached functions.
            if data.startswith(_framing.VERSIONED):
                return self.decode(data[1:])
            if data.startswith(_framing.TYPED):
                registry = Registry(Shape(self.value_type).classes)
                return self.decode(self.dump(Reader(registry, data[1:]).value))
            raise
        return value

    def dump(self, value: T, /) -> bytes:
        """Like `encode`, without checking that the value would come back."""
        return self._serializer.to_json(value, by_alias=False, round_trip=True, warnings=False)


def _is_same(original: Any, decoded: Any) -> bool:
    """Like ==, but also for NaN, and for classes that compare more than their fields."""
    if original == decoded:
        return True
    if type(original) is not type(decoded):
        return False
    if isinstance(original, float):
        return math.isnan(original) and math.isnan(decoded)
    if isinstance(original, list | tuple):
        return len(original) == len(decoded) and all(map(_is_same, original, decoded))
    if isinstance(original, dict):
        return original.keys() == decoded.keys() and all(_is_same(original[key], decoded[key]) for key in original)
    fields = fields_of(original)
    return fields is not None and _is_same(fields, fields_of(decoded))
