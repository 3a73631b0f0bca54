"""Lists the values that are equal to an argument but are written differently, such as 1, 1.0 and True."""

import contextlib
import functools
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, NamedTuple

from groupcache._classes import Shape, fields_of

NumberTypes = frozenset[type]
"""The types that the numbers in an argument may have. `object` stands for an undeclared one."""

_NUMBERS = frozenset([int, float, bool, Decimal])
# A short Decimal can have an exponent that takes minutes to write out.
_MAX_CONVERTED = 10**40
# They are more than a day apart.
_FAR_ZONES = [timezone(timedelta(hours=14)), timezone(timedelta(hours=-12))]


class EqualValues(NamedTuple):
    listed: list[Any]
    examples: list[Any]
    """If there are too many to list: some of the others."""


def number_types(annotation: object) -> NumberTypes:
    shape = Shape(annotation)
    named = _NUMBERS.intersection(shape.classes)
    is_vague = shape.has_any or not (named or str in shape.classes)
    return named | {object} if is_vague else named


_number_types_of_fields = functools.lru_cache(maxsize=256)(number_types)


def number_types_in(value: object, declared: NumberTypes) -> NumberTypes:
    """A dataclass or a model declares its own, also if its parameter does not."""
    cls: type = type(value)
    return declared if fields_of(value) is None else (declared - {object}) | _number_types_of_fields(cls)


def equal_values(value: object, types: NumberTypes) -> EqualValues:
    if isinstance(value, int | float | Decimal):
        return _equal_numbers(value, types)
    examples: list[object] = []
    if isinstance(value, datetime | time) and value.utcoffset() is not None:
        moment = value if isinstance(value, datetime) else datetime.combine(date(2000, 1, 2), value)
        for zone in _FAR_ZONES:
            with contextlib.suppress(OverflowError):
                other = moment.astimezone(zone)
                examples.append(other if isinstance(value, datetime) else other.timetz())
    return EqualValues([value], examples)


def _equal_numbers(value: int | float | Decimal, types: NumberTypes) -> EqualValues:
    exact = value if isinstance(value, Decimal) else Decimal.from_float(value)
    listed: list[object] = [value]
    if exact.is_nan():
        return EqualValues(listed, [])
    is_small = exact.copy_abs() < _MAX_CONVERTED
    if is_small and int(exact) == exact:
        exact = Decimal(int(exact))
        listed.append(int(exact))
    if not types.isdisjoint([object, bool]) and exact in (0, 1):
        listed.append(bool(exact))
    if not types.isdisjoint([object, float]) and Decimal.from_float(float(exact)) == exact:
        listed += [float(exact)] if exact else [0.0, -0.0]
    if not types.isdisjoint([object, Decimal]):
        listed.append(exact)
    sign, digits, exponent = exact.as_tuple()
    if isinstance(exponent, int) and (Decimal in types or isinstance(value, Decimal)):
        return EqualValues(listed, [exact, Decimal((sign, (*digits, 0), exponent - 1))])
    return EqualValues(listed, [])
