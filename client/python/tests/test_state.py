"""A hit has the state of the original, also if its class computes state or says how it is copied (P17)."""

import itertools
import threading
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import date, datetime
from decimal import Decimal
from ipaddress import IPv4Address
from pathlib import Path
from typing import Annotated, Any, NamedTuple
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given, settings, strategies
from pydantic import AfterValidator, BaseModel, Field, HttpUrl, PrivateAttr, model_validator

from groupcache import Bytes, Client, CodecError
from groupcache._typed import Registry, Writer
from groupcache.testing import fake_cluster
from samples import SEEDED, Box, state_of

clock = [0]
readings: list[int] = []


def now() -> int:
    """Like a clock with seconds, it stands still while a result is stored."""
    readings.append(clock[0])
    return clock[0]


@dataclass
class AfterInit:
    def __post_init__(self) -> None:
        self.made = now()


@dataclass
class OutsideOfInit:
    made: int = field(init=False, default_factory=now)


@dataclass
class InNew:
    def __new__(cls) -> "InNew":
        made = super().__new__(cls)
        vars(made)["made"] = now()
        return made


class Private(BaseModel):
    _made: int = PrivateAttr(default_factory=now)


class Excluded(BaseModel):
    made: int = Field(default_factory=now, exclude=True)


class InInit(BaseModel):
    made: int

    def __init__(self, **_: object) -> None:
        super().__init__(made=now())


class Validated(BaseModel):
    made: int = 0

    @model_validator(mode="after")
    def note_the_time(self) -> "Validated":
        self.made = now()
        return self


class Stamped(BaseModel):
    made: Annotated[int, AfterValidator(lambda _: now())]


COMPUTING: list[Any] = [AfterInit, OutsideOfInit, InNew, Private, Excluded, InInit, Validated, Stamped]


def nested(kind: Any, value: object, containers: list[int]) -> tuple[Any, object]:
    generic: Any = type(list[int])
    for container in containers:
        kind, value = [
            (kind | None, value),
            (generic(list, kind), [value]),
            (generic(dict, (str, kind)), {"a": value}),
            (generic(tuple, (int, kind)), (1, value)),
        ][container]
    return kind, value


def cached(cache: Client, annotation: object, value: object, key: str | None = None) -> Any:
    def find() -> object:
        return value

    find.__annotations__["return"] = annotation
    return cache.cached("users", key=key)(find)


def hit(annotation: object, value: object, key: str | None = None) -> Any:
    cache = Client("127.0.0.1:1", strict=True)
    with fake_cluster(cache):
        find = cached(cache, annotation, value, key)
        find()
        clock[0] += 1
        readings.clear()
        found = find()
    assert cache.stats().groups["users"].getter_calls == 1
    return found


@pytest.mark.parametrize("cls", COMPUTING)
@settings(SEEDED, max_examples=12)
@given(strategies.lists(strategies.integers(0, 3), max_size=3), strategies.sampled_from([None, "key"]))
def test_a_hit_runs_no_constructor(cls: Any, containers: list[int], key: str | None) -> None:
    kind, value = nested(cls, Stamped(made=0) if cls is Stamped else cls(), containers)
    assert state_of(hit(kind, value, key)) == state_of(value)
    assert not readings


def test_json_from_elsewhere_is_validated(faked: Client) -> None:
    faked.group("users").set("key", {"made": -1})
    assert cached(faked, Validated, "a miss", "key")().made == clock[0]
    faked.group("users").set("key", {"made": "never"})
    assert cached(faked, Validated, "a miss", "key")() == "a miss"


class Pair(NamedTuple):
    left: int


class Server(BaseModel):
    link: HttpUrl
    address: IPv4Address
    home: Path
    pairs: Sequence[Pair]


@dataclass
class Order:
    id: UUID = field(default_factory=uuid4)


@pytest.mark.parametrize(
    "value",
    [Order(), Server(link=HttpUrl("http://a.test"), address=IPv4Address(1), home=Path("/"), pairs=[Pair(1)])],
    ids=lambda value: type(value).__name__,
)
def test_a_type_that_computes_nothing_is_stored_as_plain_json(faked: Client, value: object) -> None:
    find = cached(faked, type(value), value)
    assert find() == find()
    data = faked.group("users", Bytes()).get(find.key()) or b""
    assert data[:1] + data[-1:] == b"{}"


@dataclass
class Name:
    text: str
    known_hash: int | None = None

    def __getstate__(self) -> dict[str, Any]:
        return vars(self) | {"known_hash": None}


class Guarded:
    __slots__ = ("count", "lock")

    def __init__(self, count: int) -> None:
        self.__setstate__(count)

    def __getstate__(self) -> int:
        return self.count

    def __setstate__(self, count: int) -> None:
        self.count = count
        self.lock = threading.Lock()


@pytest.mark.parametrize("annotation", [Name, Any])
def test_a_hit_lacks_what_getstate_leaves_out(annotation: object) -> None:
    assert hit(annotation, Name("ada", known_hash=1)) == Name("ada")


def test_setstate_restores_an_object() -> None:
    found = hit(Guarded, Guarded(0))
    assert (found.count, found.lock.locked()) == (0, False)


class Reduced(Box):
    def __reduce__(self) -> tuple[Any, ...]:
        return Reduced, (self.content,)


def test_a_class_with_reduce_is_cached_unless_that_leaves_something_out() -> None:
    value = Reduced("ada")
    assert hit(Reduced, value) == value
    vars(value)["known_hash"] = 1
    with pytest.raises(CodecError, match="leaves out 'known_hash'"):
        hit(Reduced, value)


class UserId(UUID):
    pass


class Price(Decimal):
    currency = "EUR"


class Day(date):
    pass


class Moment(datetime):
    pass


def test_a_subclass_of_a_scalar_keeps_its_type_and_its_attributes() -> None:
    price = Price("7.50")
    price.currency = "USD"
    values = [UserId(int=1), price, Day(2020, 1, 2), Moment(2026, 10, 25, 2, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))]
    for value, key in itertools.product(values, [None, "key"]):
        found = hit(type(value).__base__, value, key)
        assert (type(found), repr(found), vars(found)) == (type(value), repr(value), vars(value))


@pytest.mark.parametrize("cls", [set, frozenset])
def test_a_set_of_strings_has_the_same_bytes_in_every_process(cls: type) -> None:
    written = Writer(Registry()).write(cls("abcdefghijklmnop"))
    positions = [written.index(f'"{letter}"'.encode()) for letter in "abcdefghijklmnop"]
    assert positions == sorted(positions)
