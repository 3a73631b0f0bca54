"""Calls that differ get their own results, and removals find their entries (P17)."""

import asyncio
import itertools
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from enum import Enum
from functools import cached_property
from typing import Annotated, Any, NewType
from uuid import UUID

import numpy
import pytest
from django.utils.functional import SimpleLazyObject
from hypothesis import given, settings, strategies

from groupcache import Client, UnstableKeyError
from groupcache._keys import DerivedKey
from groupcache.testing import fake_cluster
from samples import SEEDED, Box, Level, similar_arguments, state_of

UserId = NewType("UserId", int)
ID = UUID(int=10)


@pytest.fixture
def strict() -> Iterator[Client]:
    cache = Client("127.0.0.1:1", strict=True)
    with fake_cluster(cache):
        yield cache


@settings(SEEDED, max_examples=150)
@given(
    similar_arguments(),
    strategies.sampled_from([Any, int, float, str, UUID, Decimal, Level]),
    strategies.integers(0, 3),
)
def test_any_arguments_get_their_own_result_until_it_is_removed(
    values: list[Any], declared: object, style: int
) -> None:
    cache = Client("127.0.0.1:1")
    runs = itertools.count()

    def echo(first: object = 1, *rest: object, **named: object) -> tuple[str, int]:
        return repr(state_of([first, rest, named])), next(runs)

    def call(function: Callable[..., Any], value: object) -> Any:
        styles: list[Any] = [([value], {}), ([], {"first": value}), ([1, value, 1], {}), ([], {"other": value})]
        args, kwargs = styles[style]
        return function(*args, **kwargs)

    echo.__annotations__["first"] = declared
    cached = cache.cached("users")(echo)
    with fake_cluster(cache):
        results = [call(cached, value) for value in values]
        assert [text for text, _ in results] == [call(echo, value)[0] for value in values]
        assert [call(cached, value) for value in values] == results
        for value in values:
            before = call(cached, value)
            call(cached.remove, value)
            assert call(cached, value) != before


@pytest.mark.parametrize("options", [{"ignore": ["self"]}, {"key": "find:{number}"}])
def test_each_subclass_has_its_own_results(either: Client, options: dict[str, Any]) -> None:
    runs = itertools.count()

    class Repository:
        @either.cached("users", **options)
        async def find(self, number: int) -> str:
            return f"{type(self).__name__} {next(runs)}"

    class Users(Repository):
        pass

    class Orders(Repository):
        pass

    async def main() -> None:
        classes = [Repository, Users, Orders]
        assert [await cls().find(1) for cls in classes * 2] == ["Repository 0", "Users 1", "Orders 2"] * 2
        await Orders().find.remove(1)
        assert [await cls().find(1) for cls in classes] == ["Repository 3", "Users 4", "Orders 5"]

    asyncio.run(main())


def test_a_class_method_needs_no_options(strict: Client) -> None:
    runs = itertools.count()

    class Model:
        table = ""

        @classmethod
        @strict.cached("users")
        def first(cls) -> str:
            return f"{cls.table} {next(runs)}"

    def model(name: str) -> Any:
        class Made(Model):
            table = name

        return Made

    users = model("users")
    assert [users.first(), model("orders").first(), users.first()] == ["users 0", "orders 1", "users 0"]
    users.first.remove()
    assert users.first() == "users 2"


def test_a_parameter_that_is_only_named_cls_is_not_ignored(faked: Client, caplog: pytest.LogCaptureFixture) -> None:
    class School:
        @staticmethod
        @faked.cached("users")
        def teacher(cls: Any) -> str:
            return f"of {cls}"

    assert [School.teacher("5a"), School.teacher("5b")] == ["of 5a", "of 5b"]
    assert "cls is no class" in caplog.text
    users = faked.group("users")
    key_of_older_release = School.teacher.key().replace("()", '("5a")')
    users.set(key_of_older_release, "old")
    School.teacher.remove("5a")
    assert users.get(key_of_older_release) is None


def finder(cache: Client, table: object) -> Callable[[int], str]:
    @cache.cached("users")
    def find(number: int) -> str:
        return f"{table} {number}"

    return find


def test_functions_of_one_factory_differ_by_their_constants(strict: Client) -> None:
    tables = ["users", "orders", Box, ("a", 1)] * 2
    assert [finder(strict, table)(1) for table in tables] == [f"{table} 1" for table in tables]
    assert strict.stats().groups["users"].getter_calls == 4


def test_functions_that_differ_in_other_ways_are_reported(
    faked: Client, strict: Client, caplog: pytest.LogCaptureFixture
) -> None:
    assert [finder(faked, [number])(1) for number in range(3)] == ["[0] 1", "[1] 1", "[2] 1"]
    assert caplog.text.count("several functions have the name") == 1
    finder(strict, [0])
    with pytest.raises(UnstableKeyError, match="its own key="):
        finder(strict, [1])


def counting(cache: Client, declared: object) -> Any:
    runs = itertools.count()

    def find(value: object) -> int:
        return next(runs)

    find.__annotations__["value"] = declared
    return cache.cached("users")(find)


@pytest.mark.parametrize(
    ("declared", "spellings"),
    [
        (int, [42, "42", "042", 42.0, numpy.int64(42)]),
        (Annotated[UserId | None, "id"], [42, "42", " 42"]),
        (str, ["42", 42]),
        (Any, ["42", 42]),
        ("OnlyForTypeCheckers", ["42", 42]),
        (float, [1.0, 1, "1", "1.00"]),
        (UUID, [ID, str(ID), str(ID).upper(), ID.hex]),
        (date, [date(2020, 1, 2), "2020-01-02"]),
        (Level, [Level.LOW, 1, "1"]),
    ],
)
def test_a_removal_reaches_every_spelling(either: Client, declared: object, spellings: list[object]) -> None:
    find = counting(either, declared)
    for spelling in spellings:
        before = set(map(find, spellings))
        assert before == set(map(find, spellings))
        assert len(before) == len(spellings)
        find.remove(spelling)
        assert before.isdisjoint(map(find, spellings))


def test_a_removal_with_many_arguments_reaches_every_spelling(strict: Client) -> None:
    runs = itertools.count()

    @strict.cached("users")
    def find(a: int, b: int, c: int, d: int, e: int, f: int) -> int:
        return next(runs)

    texts: Any = "123456"
    assert find(*texts) == find(*texts) == 0
    find.remove(1, 2, 3, 4, 5, 6)
    assert find(*texts) == 1


def test_a_removal_with_another_type_is_reported(
    faked: Client, strict: Client, caplog: pytest.LogCaptureFixture
) -> None:
    find = counting(faked, int)
    assert find(42) == 0
    find.remove(Box(42))
    assert find(42) == 1
    assert "has to remove all results" in caplog.text
    with pytest.raises(TypeError, match="'value' does not have its declared type"):
        counting(strict, int).remove(Box(42))


def test_a_removal_without_the_instance_still_removes(either: Client, caplog: pytest.LogCaptureFixture) -> None:
    runs = itertools.count()

    @dataclass
    class Product:
        number: int

        @either.cached("users")
        def price(self, currency: str = "EUR") -> int:
            return next(runs)

    product = Product(1)
    assert [product.price("USD"), product.price()] == [0, 1]
    product.price.remove(product, "USD")
    assert [product.price("USD"), product.price()] == [2, 1]
    assert "needs the instance" not in caplog.text
    product.price.remove("USD")
    assert product.price("USD") == 3
    assert "needs the instance" in caplog.text


def test_a_removal_takes_a_proxy_of_the_instance(strict: Client) -> None:
    runs = itertools.count()

    class User(Box):
        @strict.cached("users", key="{self.content}:rights")
        def rights(self) -> int:
            return next(runs)

    assert [User(1).rights(), User(2).rights()] == [0, 1]
    User.rights.remove(SimpleLazyObject(lambda: User(1)))
    assert [User(1).rights(), User(2).rights()] == [2, 1]


def test_an_argument_that_its_declared_enum_rejects_is_cached(strict: Client) -> None:
    class Color(Enum):
        RED = "red"

        @classmethod
        def _missing_(cls, value: Any) -> "Color":
            return cls[value.upper()]

    find = counting(strict, Color)
    assert [find("all"), find(0), find("all")] == [0, 1, 0]


def test_state_outside_of_the_fields_of_an_argument_counts(faked: Client, caplog: pytest.LogCaptureFixture) -> None:
    class Query(Box):
        tenant: object = None

        @cached_property
        def lock(self) -> object:
            return threading.Lock()

    find = counting(faked, Query)
    query = Query(1)
    assert find(query) == 0
    assert query.lock
    assert find(query) == 0
    query.tenant = "other"
    assert [find(query), find(query)] == [1, 1]
    query.tenant = object()
    assert [find(query), find(query)] == [2, 3]
    assert faked.stats().groups["users"].uncacheable == 2
    assert caplog.text.count("state outside of its fields") == 1


def test_a_key_function_takes_parameters_by_name(either: Client) -> None:
    runs = itertools.count()

    @either.cached("users", key=lambda site, *, email: f"{site}:{email.lower()}")
    def find(connection: object, email: str, site: int = 1) -> int:
        return next(runs)

    assert [find(object(), "Ada"), find(object(), email="ADA"), find(object(), "ada", 2)] == [0, 0, 1]
    assert find.key("Ada") == "1:ada"
    find.remove("aDa")
    assert [find(None, "ada"), find(None, "ada", 2)] == [2, 1]
    find.remove_all()
    assert find(None, "ada", 2) == 3
    with pytest.raises(ValueError, match="'typo'"):
        either.cached("users", key=lambda typo: typo)(find.__wrapped__)
    with pytest.raises(UnstableKeyError, match="must return a string"):
        either.cached("users", key=lambda site: site)(find.__wrapped__)(None, "ada")


@SEEDED
@given(
    strategies.lists(
        strategies.tuples(
            strategies.sampled_from([Any, int, str, UUID, float]),
            strategies.sampled_from([0, -1, 10**198, 10**199, -(10**199), 10**200, "1", '"ü\n', "x" * 199, ID, True]),
        ),
        max_size=3,
    )
)
def test_the_shortcut_for_simple_arguments_gives_the_usual_key(parameters: list[tuple[object, object]]) -> None:
    arguments = {str(position): value for position, (_, value) in enumerate(parameters)}
    derived = DerivedKey(counting, list(arguments), lambda name: parameters[int(name)][0])
    simple = derived.format_simple(list(arguments.values()))
    assert simple in (None, derived.format(arguments))
    assert simple or not all(declared is type(value) for declared, value in parameters)
