"""Turns an argument into text: its part of the key, and what else distinguishes it from arguments with that key.

The format of keys is a stable interface: a removal must find the keys that other processes and releases have written.
"""

import itertools
import math
from collections import defaultdict
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from json.encoder import encode_basestring
from pathlib import PurePath
from typing import Any, cast
from uuid import UUID

from groupcache._classes import fields_of, inherits, is_model, is_named_tuple
from groupcache._equal_values import NumberTypes, equal_values
from groupcache._errors import UnstableKeyError
from groupcache._identities import class_identity

_COMPLETE_IN_KEY = frozenset([type(None), bool, int, float, str, bytes, Decimal, date])
# Beyond it, a float of seconds loses microseconds.
_EXACT_DAYS = 10_000


def stable_form(value: object, respell: Callable[[object], str] | None = None) -> str:
    """`respell` supplies the forms of the numbers and the times in the value."""
    if respell and isinstance(value, int | float | Decimal | datetime | time):
        return respell(value)
    if type(value) is int:
        return str(value)
    if isinstance(value, str):
        return encode_basestring(value)
    match value:
        case None | bool():
            return repr(value)
        case int():
            return repr(int(value))
        case float():
            return repr(float(value))
        case Enum():
            return f"{type(value).__name__}({stable_form(value.value)})"
        case bytes() | bytearray():
            return f"bytes({value.hex()})"
        # Ids and paths are often passed in both forms, and a removal must find either.
        case UUID() | PurePath():
            return encode_basestring(str(value))
        case Decimal():
            return f"decimal({value})"
        case date() | time():
            return f"time({value.isoformat()})"
        case timedelta():
            return f"seconds({value.total_seconds()})"
        case list() | tuple():
            return f"[{','.join([stable_form(item, respell) for item in value])}]"
        case set() | frozenset():
            return f"set({','.join(sorted(stable_form(item, respell) for item in value))})"
        case dict():
            # The items of a subclass may hide a part of it, as those of Django's QueryDict do.
            items = sorted(
                f"{stable_form(key, respell)}:{stable_form(item, respell)}" for key, item in dict.items(value)
            )
            return f"{{{','.join(items)}}}"
    if is_numpy_number(value):
        return stable_form(cast(Any, value).item(), respell)
    fields = fields_of(value)
    if fields is None:
        raise UnstableKeyError(f"{type(value).__name__} has no form that is the same in every process")
    return f"{type(value).__name__}{stable_form(fields, respell)}"


def equal_forms(value: object, types: NumberTypes, limit: int) -> list[str] | None:
    """Returns the forms of all values that are equal to this one, or None if there are more than `limit`."""
    if type(value) is str or (type(value) is int and types <= {int}):
        return [stable_form(value)]
    choices: list[list[str]] = []

    def collect(scalar: object) -> str:
        equal = equal_values(scalar, types)
        choices.append([] if equal.examples else list(dict.fromkeys(map(stable_form, equal.listed))))
        return ""

    def form_with(chosen: tuple[str, ...]) -> str:
        remaining = iter(chosen)
        return stable_form(value, lambda _: next(remaining))

    stable_form(value, collect)
    if not 0 < math.prod(map(len, choices)) <= limit:
        return None
    return list(map(form_with, itertools.product(*choices)))


def is_numpy_number(value: Any) -> bool:
    return inherits(type(value), "numpy", "generic") and value.dtype.kind in "biuf"


class Details:
    """Describes the types, the order and the state that `stable_form` leaves out."""

    def __init__(self) -> None:
        self.is_ambiguous = False
        """Whether an unequal argument is likely to have the same key."""

    def describe(self, value: Any) -> str:
        cls = type(value)
        if cls in _COMPLETE_IN_KEY:
            return ""
        return f"{class_identity(cls)}({self._content(value)})"

    def _content(self, value: Any) -> str:
        match value:
            case Enum() | UUID() | PurePath():
                return ""
            case datetime() | time():
                zone = getattr(value.tzinfo, "key", None)
                self.is_ambiguous |= zone is not None
                return f"{value.fold},{type(value.tzinfo).__name__},{zone or value.tzname()}"
            case timedelta():
                return repr(value) if abs(value.days) > _EXACT_DAYS else ""
            case list() | tuple():
                self.is_ambiguous |= is_named_tuple(type(value))
                items = ",".join(map(self.describe, value)).rstrip(",")
            case set() | frozenset():
                items = ",".join(sorted(stable_form(item) + text for item in value if (text := self.describe(item))))
            case defaultdict():
                items = self._items(value) + getattr(value.default_factory, "__qualname__", "")
            case dict():
                items = self._items(value)
            case _:
                fields = fields_of(value) or {}
                return self._items(fields) + self._unset_fields(value) + self._other_attributes(value, fields)
        return items + self._other_attributes(value, {})

    def _items(self, items: dict[Any, Any]) -> str:
        return ",".join(
            f"{stable_form(key)}{self.describe(key)}:{self.describe(item)}" for key, item in dict.items(items)
        )

    def _unset_fields(self, value: Any) -> str:
        if not is_model(type(value)):
            return ""
        optional = [name for name, field in value.__pydantic_fields__.items() if not field.is_required()]
        self.is_ambiguous |= bool(optional)
        return repr([name for name in optional if name not in value.__pydantic_fields_set__])

    def _other_attributes(self, value: Any, fields: dict[str, Any]) -> str:
        attributes = dict(getattr(value, "__pydantic_private__", None) or {}) if is_model(type(value)) else {}
        for name, item in getattr(value, "__dict__", {}).items():
            if name not in fields and not name.startswith(("__", "_sa_")) and not _is_derived(type(value), name):
                attributes[name] = item
        self.is_ambiguous |= bool(attributes)
        return stable_form(attributes) + self._items(attributes) if attributes else ""


def _is_derived(cls: type, name: str) -> bool:
    """Recognizes cached properties and relationships, which follow from the fields."""
    return any(hasattr(type(vars(base).get(name)), "__get__") for base in cls.__mro__)
