"""A removal reaches all calls with equal arguments, or says that it cannot (P17)."""

import itertools
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from typing import Any, Generic, TypeVar
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from groupcache import Client
from groupcache.testing import fake_cluster
from samples import SEEDED

T = TypeVar("T")
NOON = datetime(2026, 6, 1, 12, tzinfo=timezone.utc)
ZONES = [timezone.utc, timezone(timedelta(hours=2)), ZoneInfo("Asia/Tokyo")]


@dataclass
class Filter(Generic[T]):
    value: T


@pytest.fixture
def strict() -> Iterator[Client]:
    cache = Client("127.0.0.1:1", strict=True)
    with fake_cluster(cache):
        yield cache


def counting(cache: Client, declared: object, **options: Any) -> Any:
    runs = itertools.count()

    def find(shop: str, value: object) -> int:
        return next(runs)

    find.__annotations__["value"] = declared
    return cache.cached("users", **options)(find)


@st.composite
def equal_scalars(draw: st.DrawFn) -> tuple[Any, Any, Any]:
    """Returns a declared type, the argument of a call, and that of a removal."""
    if draw(st.integers(0, 4)) == 0:
        moments = st.sampled_from([NOON.astimezone(zone) for zone in ZONES])
        return draw(st.sampled_from([datetime, Any])), draw(moments), draw(moments)
    number = draw(st.sampled_from([0, 1, 70, 7.5]))
    numbers: dict[Any, list[Any]] = {
        bool: [value for value in (False, True) if value == number],
        int: [number] * (type(number) is int),
        float: [value for value in (float(number), -0.0) if value == number],
        Decimal: [Decimal(number), Decimal(f"{number:.2f}"), Decimal(number).normalize()],
    }
    declared = draw(st.sampled_from([Any, *(kind for kind, values in numbers.items() if values)]))
    # As for a type checker, an int is also a float.
    called = numbers.get(declared, [Decimal(number), *numbers[float], *numbers[bool]]) + numbers[int]
    # A removal with a bool in place of a Decimal is reported as a mistake.
    removed = [value for kind in numbers for value in numbers[kind] if (declared, kind) != (Decimal, bool)]
    return declared, draw(st.sampled_from(called)), draw(st.sampled_from(removed))


def assert_removes(declared: object, called: object, removed: object, shop: str, key: str | None = None) -> None:
    assert called == removed
    cache = Client("127.0.0.1:1", strict=True)
    with fake_cluster(cache):
        find = counting(cache, declared, key=key)
        assert [find(shop, called), find(shop, called), find("other", 3)] == [0, 0, 1]
        find.remove(shop, removed)
        assert [find(shop, called), find("other", 3)] == [2, 1]


@SEEDED
@given(equal_scalars(), st.lists(st.integers(0, 3), max_size=2), st.sampled_from(["shop", "long" * 49, "long" * 60]))
def test_a_removal_reaches_a_call_with_equal_arguments(
    scalars: tuple[Any, Any, Any], containers: list[int], shop: str
) -> None:
    declared, called, removed = scalars
    generic: Any = type(list[int])
    for container in containers:
        declared, called, removed = [
            (generic(list, declared), [called] * 3, [removed] * 3),
            (generic(dict, (str, declared)), {"a": called, "b": None}, {"b": None, "a": removed}),
            (generic(Filter, declared), Filter(called), Filter(removed)),
            (generic(tuple, (int, declared)), (2, called), (2, removed)),
        ][container]
    assert_removes(declared, called, removed, shop)


@settings(SEEDED, max_examples=100)
@given(equal_scalars())
def test_so_does_a_removal_with_a_template(scalars: tuple[Any, Any, Any]) -> None:
    assert_removes(*scalars, "shop", key="{shop}:{value}")


@pytest.mark.parametrize(
    ("declared", "called", "removed"),
    [(Decimal, Decimal("7.5"), Decimal("7.50")), (datetime, NOON.astimezone(ZONES[1]), NOON), (bool, True, 1)],
)
def test_nodes_remove_equal_arguments(cache: Client, declared: object, called: object, removed: object) -> None:
    find = counting(cache, declared)
    assert [find("shop", called), find("other", called)] == [0, 1]
    find.remove("shop", removed)
    assert [find("shop", called), find("other", called)] == [2, 1]


@pytest.mark.parametrize(("declared", "one", "other"), [(Any, 1, 2), (list[int], [1] * 20, [2]), (float, 0.5, 1.5)])
def test_a_removal_that_can_list_its_keys_spares_other_results(
    strict: Client, declared: object, one: object, other: object
) -> None:
    find = counting(strict, declared)
    assert [find("shop", one), find("shop", other)] == [0, 1]
    find.remove("shop", one)
    assert [find("shop", one), find("shop", other)] == [2, 1]


@pytest.mark.parametrize("key", ["{value}", lambda value: f"price:{value}"])
def test_a_key_without_a_prefix_reports_what_it_may_miss(strict: Client, key: object) -> None:
    with pytest.raises(TypeError, match="written differently"):
        counting(strict, Decimal, key=key).remove(Decimal("7.50"))
    find = counting(strict, bool, key=key)
    assert find("shop", True) == 0
    find.remove(1)
    assert find("shop", True) == 1


@pytest.mark.parametrize("key", ["{value:.2f}", lambda value: f"price:{value.normalize()}"])
def test_a_key_that_writes_equal_values_the_same_way_needs_no_prefix(strict: Client, key: object) -> None:
    find = counting(strict, Decimal, key=key)
    assert [find("shop", Decimal("7.5")), find("shop", Decimal(8))] == [0, 1]
    find.remove(Decimal("7.50"))
    assert [find("shop", Decimal("7.5")), find("shop", Decimal(8))] == [2, 1]


@pytest.mark.parametrize("options", [{"ignore": ["self", "database"]}, {"key": "{email}:{active}"}])
def test_a_removal_with_an_ignored_argument_removes(strict: Client, options: dict[str, Any]) -> None:
    runs = itertools.count()

    class Users:
        @strict.cached("users", **options)
        def find(self, database: str, email: str, active: bool = True) -> int:
            return next(runs)

    assert [Users().find("replica", "ada"), Users().find("replica", "grace")] == [0, 1]
    Users().find.remove("replica", "ada")
    assert [Users().find("replica", "ada"), Users().find("replica", "grace")] == [2, 1]


def test_the_annotation_of_any_number_of_arguments_describes_each(strict: Client) -> None:
    runs = itertools.count()

    @strict.cached("users")
    def total(*ids: int, **weights: float) -> int:
        return next(runs)

    assert [total(1, 2, a=7), total(1, 3)] == [0, 1]
    total.remove(1, 2, a=7.0)
    assert [total(1, 2, a=7), total(1, 3)] == [2, 1]
