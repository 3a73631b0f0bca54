"""Finds the spellings of an argument that mean the same to a removal, such as 42 and "42" for an `int`."""

import contextlib
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from numbers import Number
from typing import Any
from uuid import UUID

from groupcache._classes import alternatives, is_class
from groupcache._signals import raised_by_signal_handler

_CONVERTIBLE = (int, float, Decimal, UUID, date, datetime)


def declared_scalar(annotation: object) -> type | None:
    """Returns the type of a parameter, if it is one that often arrives as text."""
    members = [member for member in alternatives(annotation) if member is not type(None)]
    if len(members) == 1 and is_class(members[0]) and (members[0] in _CONVERTIBLE or issubclass(members[0], Enum)):
        declared: type = members[0]
        return declared
    return None


def spellings(declared: type | None, value: object) -> list[object]:
    """Returns the usual spellings, with the declared one first, or none if the value is not of that type at all."""
    if value is None:
        return [None]
    if declared is int and type(value) is int:
        return [value, str(value)]
    if declared is None:
        return [value, *_as_integer(value)] if isinstance(value, str | Number) else [value]
    try:
        converted = _convert(declared, value)
    except Exception as error:
        # The _missing_ of an enum may raise anything.
        if raised_by_signal_handler(error):
            raise
        return []
    if isinstance(converted, Enum):
        return [converted, converted.value, str(converted.value)]
    if isinstance(converted, date):
        return [converted, converted.isoformat()]
    return [converted, str(converted), *([] if declared is UUID else _as_integer(converted))]


def _convert(declared: Any, value: Any) -> object:
    if isinstance(value, declared) and not isinstance(value, Number):
        return value
    if issubclass(declared, Enum):
        return declared(next((member for member in declared if str(member.value) == value), value))
    if issubclass(declared, date):
        return declared.fromisoformat(value)
    if declared in (UUID, Decimal):
        return declared(str(value))
    number = declared(value)
    if declared is int and isinstance(value, Number) and number != value:
        raise ValueError("not an integer")
    return number


def _as_integer(value: Any) -> list[object]:
    with contextlib.suppress(ValueError, TypeError, ArithmeticError):
        # A short Decimal can have an exponent that takes minutes to write out.
        if abs(float(value)) < 1e40 and value in (int(value), str(int(value))):
            return [int(value), str(int(value))]
    return []
