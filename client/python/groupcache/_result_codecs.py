"""Encodes the results of a cached function so that they come back unchanged, or refuses them."""

import json
import re
from collections.abc import Sequence
from datetime import datetime, time
from typing import Any, Protocol

from groupcache import _classes, _framing
from groupcache._classes import Shape
from groupcache._codecs import Bytes, Codec, Json, Text
from groupcache._copying import has_own_state
from groupcache._errors import CodecError
from groupcache._fields import has_fields_of
from groupcache._schemas import only_restores
from groupcache._signals import raised_by_signal_handler
from groupcache._typed import Reader, Registry, Writer, plain_text

_TIME_WITH_OFFSET = re.compile(rb':\d\d(\.\d+)?[+-]\d\d:\d\d"')


class StateMissing:
    """Takes the place of plain JSON from a build whose class did not compute state yet, as in a new validator."""


class ResultCodec(Protocol):
    shape: str
    """Builds read each other's entries only if it is equal."""

    def encode(self, value: Any, sessions: Sequence[Any]) -> bytes: ...

    def decode(self, data: bytes) -> Any:
        """Returns the value, StateMissing, or a Reader if it has rows that may belong in the caller's sessions."""

    def decode_foreign(self, data: bytes) -> Any:
        """Decodes an entry of unknown shape: from a `set` or another language."""


def choose_codec(codec: Codec[Any] | None, return_type: object, *, has_own_key: bool, has_version: bool) -> ResultCodec:
    if type(codec) is Json:
        return ExactJson(codec.value_type, has_other_readers=True, has_version=has_version)
    if codec is None and return_type is not bytes:
        return ExactJson(return_type, has_other_readers=has_own_key, has_version=has_version)
    return GivenCodec(codec or Bytes(), return_type)


class GivenCodec:
    """The application's choice, which decides what a value keeps."""

    def __init__(self, codec: Codec[Any], return_type: object) -> None:
        self._codec = codec
        self._only_type = {Bytes: bytes, Text: str}.get(type(codec))
        self.shape = f"{type(codec).__name__};{Shape(return_type).text}"

    def encode(self, value: Any, sessions: Sequence[Any]) -> bytes:
        if self._only_type not in (None, type(value)):
            raise CodecError(f"the codec {type(self._codec).__name__} would not keep a {type(value).__name__}")
        data = self._codec.encode(value)
        self.decode(data)
        return data

    def decode(self, data: bytes) -> Any:
        return self._codec.decode(data)

    def decode_foreign(self, data: bytes) -> Any:
        return self.decode(data)


class ExactJson:
    """Stores JSON with type tags, or the faster plain JSON if reading that changes nothing and computes nothing."""

    def __init__(self, value_type: object, *, has_other_readers: bool, has_version: bool) -> None:
        self._json = _json_of(value_type)
        self._has_other_readers = has_other_readers
        self._prefix = _framing.VERSIONED if has_version and not has_other_readers else b""
        shape = Shape(value_type)
        self.shape = shape.text
        if any(has_own_state(cls) and not _is_row(cls) for cls in shape.classes):
            # Release 0.8 has this suffix, and shares entries only if the shapes are equal.
            self.shape += ";getstate"
        self._may_be_plain = only_restores(self._json._schema)
        self._registry = Registry(shape.classes)
        self._has_classes = any(cls.__module__ != "builtins" for cls in shape.classes)
        self._has_times = not shape.classes.keys().isdisjoint([datetime, time])
        self._reads_foreign = self._json.value_type is value_type and not any(map(self._loses_state, shape.classes))

    def encode(self, value: Any, sessions: Sequence[Any]) -> bytes:
        if self._may_be_plain and (data := self._encode_plain_data(value)):
            return self._prefix + data
        # It comes first, because it refuses iterators, which pydantic would use up.
        writer = Writer(self._registry, sessions)
        typed = writer.write(value)
        has_rows = any(map(_is_row, writer.classes))
        may_be_plain = self._may_be_plain and not has_rows
        plain = None
        try:
            if self._has_other_readers or may_be_plain:
                plain = self._json.encode(value)
                if may_be_plain and Writer(self._registry).write(self._json.decode(plain)) == typed:
                    return self._prefix + plain
        except Exception as error:
            if raised_by_signal_handler(error):
                raise
        # An entry that nobody can read would be loaded and removed over and over.
        Reader(self._registry, typed)
        if plain is not None and self._has_other_readers:
            return _framing.with_trailer(plain, typed)
        return _framing.TYPED + typed

    def decode(self, data: bytes) -> Any:
        if self._may_be_plain and data[0] < _framing.LOWEST_PREFIX and data[-1] > _framing.HIGHEST_WHITESPACE:
            return self._json.decode(data)
        typed = _framing.typed_part(data)
        if typed is None:
            if not self._may_be_plain:
                return StateMissing()
            return self._json.decode(data.removeprefix(self._prefix))
        reader = Reader(self._registry, typed)
        return reader if reader.has_saved_rows else reader.value

    def decode_foreign(self, data: bytes) -> Any:
        if not self._reads_foreign or (self._has_times and _TIME_WITH_OFFSET.search(data)):
            raise CodecError("plain JSON may have lost a part of the value")
        value = self._json.decode(data)
        if self._has_classes:
            again = self._json.dump(value)
            if again != data and not _has_same_fields(json.loads(again), json.loads(data)):
                raise CodecError("the entry has other fields than the return type")
        return value

    def _encode_plain_data(self, value: Any) -> bytes | None:
        """A shortcut for dicts and lists, whose copy can be compared without writing type tags."""
        try:
            if text := plain_text(value):
                data = self._json.dump(value)
                if plain_text(self._json.decode(data)) == text:
                    return data
        except Exception as error:
            if raised_by_signal_handler(error):
                raise
        return None

    def _loses_state(self, cls: Any) -> bool:
        is_model = _classes.is_model(cls)
        if _is_row(cls) or (is_model and cls.__private_attributes__):
            return True
        if self._has_other_readers:
            # The entry may come from a writer that knows neither unset fields nor the names of zones.
            return False
        if is_model:
            return not all(field.is_required() for field in cls.__pydantic_fields__.values())
        return cls in (datetime, time)


def _json_of(value_type: object) -> Json[Any]:
    try:
        return Json(value_type)
    except Exception as error:
        if raised_by_signal_handler(error):
            raise
        return Json()


def _is_row(cls: type) -> bool:
    return _classes.is_django_row(cls) or _classes.is_sqlalchemy_row(cls)


def _has_same_fields(ours: object, theirs: object) -> bool:
    return has_fields_of(ours, theirs) and has_fields_of(theirs, ours)
