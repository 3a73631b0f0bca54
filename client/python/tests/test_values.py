"""A cached function returns what the function returned, or says why it cannot cache that (P17)."""

import asyncio
import enum
import json
import pickle
import re
import sys
import threading
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, make_dataclass
from datetime import datetime, timezone
from pathlib import Path
from types import SimpleNamespace
from typing import Annotated, Any, Generic, TypedDict, TypeVar
from zoneinfo import ZoneInfo

import numpy
import pytest
from django.utils.functional import SimpleLazyObject
from django.utils.safestring import SafeString
from hypothesis import given, strategies
from pydantic import AfterValidator, BaseModel, Field, HttpUrl, RootModel, SecretStr, create_model
from typing_extensions import Self

from cluster import wait_until
from conftest import Python
from groupcache import Bytes, Client, CodecError, Json, Pickle, Text
from groupcache._native import Request
from groupcache.testing import fake_cluster
from samples import ANNOTATED_VALUES, SEEDED, Account, Box, LabeledBox, Role, account, state_of

T = TypeVar("T")
BERLIN = datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))


class Movie(TypedDict):
    title: str


class Page(BaseModel, Generic[T]):
    items: list[T]
    number: int = 1


class Offer(BaseModel):
    cents: Annotated[int, AfterValidator(lambda euros: euros * 100)]
    link: HttpUrl
    since: datetime
    note: str = Field(default="", exclude=True)


class Access(enum.IntFlag):
    READ = 1
    WRITE = 2


class Money:
    def __init__(self, cents: int) -> None:
        self.cents = cents


@dataclass
class Headers(dict[str, str]):
    name: str


@dataclass
class Discount:
    percent: int

    def __call__(self, cents: int) -> int:
        return cents * self.percent // 100


class Status(enum.Enum):
    UNKNOWN = 0

    @classmethod
    def _missing_(cls, value: Any) -> "Status":
        status = object.__new__(cls)
        status._name_ = "UNKNOWN"
        status._value_ = value
        return status


def returning(cache: Client, annotation: object, value: object, **options: Any) -> Any:
    def function(number: int = 0) -> object:
        return vars(function)["value"]

    # Unlike a captured variable, this leaves it the same function to the cache, as in another build.
    vars(function)["value"] = value
    function.__annotations__["return"] = annotation
    return cache.cached("users", **options)(function)


def runs(cache: Client) -> int:
    return cache.stats().groups["users"].getter_calls


def assert_comes_back(annotation: object, value: object, key: str | None) -> None:
    cache = Client("127.0.0.1:1", strict=True)
    expected = state_of(value)
    with fake_cluster(cache):
        assert returning(cache, annotation, value, key=key)() is value
        assert state_of(returning(cache, annotation, "a miss", key=key)()) == expected


@SEEDED
@given(ANNOTATED_VALUES, strategies.sampled_from([None, "key"]))
def test_any_value_keeps_its_types_and_state(annotated: tuple[object, object], key: str | None) -> None:
    assert_comes_back(*annotated, key)


@pytest.mark.parametrize("key", [None, "key"])
@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (datetime, BERLIN),
        (datetime, datetime(2020, 1, 2, tzinfo=timezone.utc)),
        (str, SafeString("<b>")),
        (str, "\ud83d\ude00"),
        (float, 1),
        (dict[str, float], {"a": 1}),
        (Any, {1: "a"}),
        (Any, {"a": [(1, 2)]}),
        (dict[str, Any], {"role": Role.BANNED}),
        (Any, {1: (2, Access.READ | Access.WRITE)}),
        (Any, [OrderedDict(b=1, a=2), Counter("aab"), defaultdict(list, a=[]), deque([1], 2), SimpleNamespace(a=1)]),
        (Any, [re.compile("a", re.IGNORECASE), range(3), Path("/a"), bytearray(b"a")]),
        (Box, None),
        (Box, LabeledBox(1, "kept")),
        (Account, account({"owner": None}, locked=True)),
        (Account, Account()),
        (BaseModel, Account()),
        (Discount, Discount(5)),
        (Page[int], Page[int](items=[1])),
        (
            Offer,
            Offer.model_validate({"cents": 2, "link": "http://a.test", "since": "2020-01-02T03:04+05:30", "note": "a"}),
        ),
        (RootModel[Any], RootModel[Any]((1, 2))),
        (Movie, Movie(title="Up")),
        (Self, Box(1)),
        ("list[OnlyForTypeCheckers]", [Box(1)]),
        (list[Money], [Money(1)]),
        (int, numpy.int64(3)),
        (Any, [numpy.float64(0.5), numpy.bool_(True), numpy.arange(6).reshape(2, 3)]),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_value_that_plain_json_would_change_is_kept(annotation: object, value: object, key: str | None) -> None:
    assert_comes_back(annotation, value, key)


def test_cycles_and_shared_objects_are_kept_and_each_hit_is_a_copy(either: Client) -> None:
    box = Box([])
    box.content.append(box)
    find = returning(either, Any, (box, box))
    find()
    first, second = find()
    assert first is second is first.content[0]
    assert first is not box
    assert first is not find()[0]


def test_a_shared_list_in_plain_data_is_kept(either: Client) -> None:
    shared = [1]
    find = returning(either, Any, {"a": shared, "b": shared})
    find()
    hit = find()
    assert hit["a"] is hit["b"] is not shared


@pytest.mark.parametrize(
    ("annotation", "value", "codec"),
    [
        (Any, [threading.Lock()], None),
        (Any, Money(1), None),
        (Any, Status(7), None),
        (object, object(), None),
        (Box, Box(SecretStr("masked")), None),
        (Headers, Headers("a"), None),
        (bytes, bytearray(b"a"), None),
        (str, SafeString("<b>"), Text()),
        (Any, threading.Lock(), Pickle()),
    ],
)
def test_a_value_that_cannot_be_kept_is_returned_uncached(
    either: Client, caplog: pytest.LogCaptureFixture, annotation: object, value: object, codec: object
) -> None:
    find = returning(either, annotation, value, codec=codec)
    assert find() is value
    assert find() is value
    assert either.stats().groups["users"].uncacheable == 2
    assert caplog.text.count("function cannot be cached") == 1
    strict = Client("127.0.0.1:1", strict=True)
    with fake_cluster(strict), pytest.raises(CodecError, match="Pickle"):
        returning(strict, annotation, value, codec=codec)()


def test_an_iterator_is_not_used_up(faked: Client) -> None:
    assert list(returning(faked, Iterable[str], map(str, [1, 2]))()) == ["1", "2"]


def test_a_lazy_object_beside_the_function_is_not_evaluated(faked: Client) -> None:
    evaluations: list[int] = []
    lazy: Any = SimpleLazyObject(lambda: evaluations.append(1))

    @faked.cached("users", ignore=["user"])
    def find(user: object) -> bool:
        return user is lazy

    assert find(lazy) is find(lazy) is True
    assert not evaluations


def builds() -> Iterator[tuple[Any, Any]]:
    yield create_model("User", id=int), create_model("User", id=int, blocked=(bool, False))
    blocked = ("blocked", bool, field(default=False))
    yield make_dataclass("User", [("id", int)]), make_dataclass("User", [("id", int), blocked])


@pytest.mark.parametrize(("old", "new"), list(builds()))
def test_builds_with_other_fields_have_their_own_entries(either: Client, old: Any, new: Any) -> None:
    before = returning(either, list[old], [old(id=1)])
    after = returning(either, list[new], [new(id=1, blocked=True)])
    for _ in range(2):
        assert before() == [old(id=1)]
        assert after()[0].blocked
    assert runs(either) == 2


@pytest.mark.parametrize(("old", "new"), list(builds()))
def test_an_undeclared_class_with_other_fields_is_a_miss(
    faked: Client, monkeypatch: pytest.MonkeyPatch, old: Any, new: Any
) -> None:
    old.__module__ = new.__module__ = __name__
    returning(faked, Any, old(id=1))()
    monkeypatch.setitem(globals(), "User", old)
    assert returning(faked, Any, "a miss")() == old(id=1)
    monkeypatch.setitem(globals(), "User", new)
    assert returning(faked, Any, "a miss")() == "a miss"


@pytest.mark.parametrize(("old", "new"), list(builds()))
def test_a_set_is_read_only_if_it_has_all_fields(either: Client, old: Any, new: Any) -> None:
    either.group("users").set("key", {"id": 2})
    assert returning(either, old, "a miss", key="key")() == old(id=2)
    assert returning(either, new, "a miss", key="key")() == "a miss"


def assert_loads(cache: Client, codec: Json[Any], value: object) -> None:
    async def load(key: str) -> object:
        return value

    users = cache.group("users", codec)
    assert users.get_or_load("key", lambda _: value) == value
    assert users.get_or_load_many(["key"], lambda _: {"key": value}) == {"key": value}
    assert asyncio.run(cache.async_group("users", codec).get_or_load("key", load)) == value


@pytest.mark.parametrize(("old", "new"), list(builds()))
def test_a_getter_replaces_a_value_that_lacks_a_field(cache: Client, old: Any, new: Any) -> None:
    before = cache.group("users", Json(list[old]))
    before.set("key", [old(id=1)])
    assert_loads(cache, Json(list[new]), [new(id=1, blocked=True)])
    before.remove("key")
    near_hits = cache.stats().groups["users"].near_hits
    wait_until(
        lambda: before.get_or_load("key", lambda _: [old(id=1)]) and cache.stats().groups["users"].near_hits > near_hits
    )
    assert_loads(cache, Json(list[new]), [new(id=1, blocked=True)])


def test_a_getter_runs_if_an_older_build_answers_the_reload(faked: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    old, new = next(builds())
    faked.group("users", Json(old)).set("key", old(id=1))
    requests = SimpleNamespace(Get=Request.Get, Reload=lambda keys, _: Request.Get(keys, True))
    monkeypatch.setattr("groupcache._reads.Request", requests)
    assert_loads(faked, Json(new), new(id=1, blocked=True))


@pytest.mark.parametrize(("old", "new"), list(builds()))
def test_a_group_still_reads_other_values_with_other_fields(either: Client, old: Any, new: Any) -> None:
    before = either.group("users", Json(old))
    after = either.group("users", Json(new))
    either.group("users", Bytes()).set("foreign", b'{"id":1}')
    assert after.get_or_load("foreign", pytest.fail) == new(id=1)
    after.set("newer", new(id=1, blocked=True))
    assert before.get_or_load("newer", pytest.fail) == old(id=1)
    before.set("older", old(id=1))
    entry = after.get_entry("older")
    assert entry is not None
    assert (entry.value, entry.content_type) == (new(id=1), None)


@pytest.mark.parametrize("codec", [None, Text(), Pickle()])
def test_versions_separate_values_but_not_removals(either: Client, codec: object) -> None:
    versions = [returning(either, str, str(each), version=each, codec=codec, tags=["tag"]) for each in (None, 1, "b")]
    removals = [*(find.remove for find in versions), versions[0].remove_all]
    for remove in [*removals, lambda: either.group("users").remove_tags("tag")]:
        for find in versions:
            find()
        before = runs(either)
        remove()
        assert [find() for find in versions * 2] == ["None", "1", "b"] * 2
        assert runs(either) == before + 3


def test_a_removal_during_the_load_of_another_version_holds(either: Client) -> None:
    first = returning(either, str, "first", key="key")
    results = ["new", "old"]

    @either.cached("users", key="key", version=2)
    def second() -> str:
        if "old" in results:
            first.remove()
        return results.pop()

    assert [first(), second(), first(), second()] == ["first", "old", "first", "new"]


def test_other_languages_read_plain_json_under_a_key_of_the_application(either: Client) -> None:
    returning(either, Account, Account(), key="key")()
    assert json.loads(either.group("users", Bytes()).get("key") or b"") == {"owner": None, "content": None}


@pytest.mark.parametrize("value", [Account(), Account(owner=None, content=None)])
def test_a_group_reads_the_entries_of_functions(faked: Client, value: Account) -> None:
    find = returning(faked, Account, value, version=2)
    find()
    assert faked.group("users").get(find.key()) == {"owner": None, "content": None}
    assert faked.group("users", Json(Account)).get(find.key()) == Account(owner=None, content=None)


@pytest.mark.parametrize("name", ["this:Unimported", "threading:Thread", "builtins:len"])
def test_an_entry_can_name_only_imported_data_classes(name: str) -> None:
    with pytest.raises(CodecError, match=r"not imported|contains a Thread"):
        Json().decode(b"\xff" + json.dumps([f"{name}@0", None]).encode())
    assert "this" not in sys.modules


def test_an_entry_cannot_name_a_callable_object() -> None:
    with pytest.raises(CodecError, match="callable"):
        Json().decode(b"\xff" + json.dumps([f"{__name__}:Discount@0", None]).encode())


def test_a_signed_pickle_is_checked_before_it_is_read(faked: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    returning(faked, Any, slice(1), codec=Pickle(secret="old"))()
    assert returning(faked, Any, "a miss", codec=Pickle(secret=[b"new", "old"]))() == slice(1)
    assert returning(faked, Any, "a miss", codec=Pickle(secret="new"))() == "a miss"
    assert returning(faked, Any, "a miss", codec=Pickle())() == "a miss"
    codec = Pickle(secret="new")
    monkeypatch.delattr(pickle, "loads")
    for data in b"", Pickle().encode(1), Pickle(secret="old").encode(1), codec.encode(1) + b".":
        with pytest.raises(CodecError, match="not signed"):
            codec.decode(data)


@pytest.mark.parametrize("secret", [None, "", [], ["a", ""]])
def test_a_missing_secret_is_refused(secret: Any) -> None:
    with pytest.raises(ValueError, match="must not be empty"):
        Pickle(secret=secret)


def test_a_codec_error_is_wrapped_and_the_conversion_is_not_repeated(either: Client) -> None:
    failures: list[object] = []

    class Failing(Text):
        def encode(self, value: str, /) -> bytes:
            return self.decode(value.encode()).encode()

        def decode(self, data: bytes, /) -> str:
            if data == b"bad":
                failures.append(data)
                raise KeyError(data)
            return super().decode(data)

    users = either.group("users", Failing())
    with pytest.raises(CodecError):
        users.set("key", "bad")
    assert len(failures) == 1
    either.group("users", Text()).set("key", "bad")
    # From a node, and then from the near cache.
    for _ in range(3):
        failures.clear()
        with pytest.raises(CodecError):
            users.get("key")
        assert users.get_or_load("key", lambda _: "good") == "good"
        assert returning(either, str, "good", key="key", codec=Failing())() == "good"
        assert len(failures) == 3


def test_generated_stubs_can_share_the_name_of_the_package(python: Python, tmp_path: Path) -> None:
    stubs = tmp_path / "groupcache/v1"
    stubs.mkdir(parents=True)
    (stubs / "cache_pb2.py").touch()
    assert python("-c", "import groupcache.v1.cache_pb2; groupcache.Client").wait() == 0
