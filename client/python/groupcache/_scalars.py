"""How immutable values of well-known types are taken apart and made again."""

import ipaddress
import re
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from fractions import Fraction
from pathlib import PosixPath, PurePosixPath, PureWindowsPath
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

from pydantic_core import MultiHostUrl, SchemaValidator, TzInfo, Url, core_schema


@dataclass(frozen=True, slots=True)
class Scalar:
    parts: Callable[[Any], Sequence[Any]]
    make: Callable[..., Any]


def elements_of(value: Collection[Any]) -> list[Any]:
    """Sorts a set of strings. Its own order differs between processes, which an audit could take for a change."""
    return sorted(value) if all(type(element) is str for element in value) else list(value)


def _time_parts(value: time | datetime) -> list[Any]:
    if not value.fold and (value.tzinfo is None or value.tzinfo is timezone.utc):
        return [value.isoformat()]
    return [value.replace(tzinfo=None).isoformat(), value.tzinfo, value.fold]


def _make_time(text: str, zone: tzinfo | None = None, fold: int = 0) -> time:
    value = time.fromisoformat(text)
    return value.replace(tzinfo=zone, fold=fold) if zone is not None or fold else value


def _make_datetime(text: str, zone: tzinfo | None = None, fold: int = 0) -> datetime:
    value = datetime.fromisoformat(text)
    return value.replace(tzinfo=zone, fold=fold) if zone is not None or fold else value


_TIMES = SchemaValidator(core_schema.time_schema())


def _make_pydantic_offset(text: str) -> object:
    # Older versions of pydantic have no public constructor.
    return _TIMES.validate_python(text).tzinfo


_AS_TEXT: list[type] = [
    Decimal,
    Fraction,
    UUID,
    PosixPath,
    PurePosixPath,
    PureWindowsPath,
    Url,
    MultiHostUrl,
    ipaddress.IPv4Address,
    ipaddress.IPv4Interface,
    ipaddress.IPv4Network,
    ipaddress.IPv6Address,
    ipaddress.IPv6Interface,
    ipaddress.IPv6Network,
]

SCALARS: dict[type, Scalar] = {cls: Scalar(lambda value: [str(value)], cls) for cls in _AS_TEXT} | {
    bytes: Scalar(lambda value: [value.hex()], bytes.fromhex),
    complex: Scalar(lambda value: [value.real, value.imag], complex),
    range: Scalar(lambda value: [value.start, value.stop, value.step], range),
    tuple: Scalar(list, lambda *items: items),
    frozenset: Scalar(elements_of, lambda *items: frozenset(items)),
    re.Pattern: Scalar(lambda value: [value.pattern, value.flags], re.compile),
    date: Scalar(lambda value: [value.year, value.month, value.day], date),
    time: Scalar(_time_parts, _make_time),
    datetime: Scalar(_time_parts, _make_datetime),
    timedelta: Scalar(lambda value: [value.days, value.seconds, value.microseconds], timedelta),
    timezone: Scalar(
        lambda value: [] if value is timezone.utc else value.__getinitargs__(),
        lambda *parts: timezone(*parts) if parts else timezone.utc,
    ),
    ZoneInfo: Scalar(lambda value: [value.key], ZoneInfo),
    TzInfo: Scalar(lambda value: [time(tzinfo=value).isoformat()], _make_pydantic_offset),
    # Some database drivers return it for binary columns.
    memoryview: Scalar(
        lambda value: [value.tobytes(), value.format, value.shape],
        lambda data, item, shape: memoryview(data).cast(item, shape) if data else memoryview(data).cast(item),
    ),
}
