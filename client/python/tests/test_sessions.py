"""A session can reach a cached function in many ways, and the caller still gets what the plain function gives (P17)."""

import contextlib
import functools
import itertools
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

import pytest
from sqlalchemy import Engine, StaticPool, create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, object_session

from groupcache import Client


class Base(DeclarativeBase):
    pass


class User(Base):
    __tablename__ = "users"
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str]


@pytest.fixture
def engine() -> Iterator[Engine]:
    engine = create_engine("sqlite://", poolclass=StaticPool)
    Base.metadata.create_all(engine)
    with Session(engine) as session, session.begin():
        session.add_all([User(id=1, name="Ada"), User(id=2, name="Grace")])
    yield engine
    engine.dispose()


def runs(cache: Client) -> int:
    return cache.stats().groups["users"].getter_calls


def supplying(*managers: Callable[[], Any]) -> Callable[[Any], Any]:
    def decorate(function: Any) -> Any:
        @functools.wraps(function)
        def wrapper(*args: object, **kwargs: object) -> object:
            with contextlib.ExitStack() as stack:
                return function(*[stack.enter_context(manager()) for manager in managers], *args, **kwargs)

        return wrapper

    return decorate


@pytest.mark.parametrize("options", [{"ignore": ["session"]}, {"key": "greeting:{user}:{language}"}])
@pytest.mark.parametrize("as_argument", [int, lambda number: SimpleNamespace(real=number)])
def test_a_call_whose_session_a_decorator_supplies_is_not_confused_with_others(
    faked: Client, engine: Engine, caplog: pytest.LogCaptureFixture, options: dict[str, Any], as_argument: Any
) -> None:
    def greeting(session: Session, user: Any, language: str = "en") -> str:
        return f"{language}: {session.get_one(User, user.real).name}"

    cached = faked.cached("users", **options)(supplying(lambda: Session(engine))(greeting))
    assert [cached(as_argument(1), "de"), cached(as_argument(2), "de")] == ["de: Ada", "de: Grace"]
    assert "put @cached below" in caplog.text


def test_a_decorator_that_passes_its_arguments_on_changes_nothing(faked: Client, engine: Engine) -> None:
    def name(session: Any, request_id: str, user_id: int, language: str = "en") -> str:
        return str(session.get_one(User, user_id).name)

    cached = faked.cached("users", ignore=["session", "request_id"])(supplying()(name))
    for request_id in "ab":
        with Session(engine) as session:
            assert cached(session, request_id, 1) == "Ada"
    assert runs(faked) == 1


@pytest.mark.parametrize("first_has_session", [False, True])
def test_calls_with_and_without_an_optional_session_are_both_cached(
    either: Client, engine: Engine, first_has_session: bool
) -> None:
    @either.cached("users", ignore=["session"])
    def find(user_id: int, session: Session | None = None) -> User:
        with contextlib.nullcontext(session) if session else Session(engine) as used:
            return used.get_one(User, user_id)

    for name in "Ada", "new":
        for has_session in [first_has_session, not first_has_session] * 2:
            with Session(engine) as session:
                given = session if has_session else None
                user = find(1, given)
                assert (user.name, object_session(user)) == (name, given)
        with Session(engine) as session, session.begin():
            find(1, session).name = "new"
        find.remove(1)
    assert runs(either) == 4


def test_a_repository_with_slots_gets_its_rows_and_reads_its_own_change(faked: Client, engine: Engine) -> None:
    @dataclass(slots=True)
    class Users:
        session: Session

        @faked.cached("users", ignore=["self"])
        def find(self) -> tuple[User, str]:
            user = self.session.get_one(User, 1)
            return user, user.name

    for _ in range(2):
        with Session(engine) as session:
            user, _name = Users(session).find()
            assert (object_session(user), runs(faked)) == (session, 1)
    with Session(engine) as session:
        session.get_one(User, 1).name = "new"
        assert Users(session).find()[1] == "new"


@pytest.mark.parametrize("way", ["directly", "passed on", "nested"])
def test_a_function_with_a_hidden_session_reads_its_own_change(either: Client, engine: Engine, way: str) -> None:
    hidden = Session(engine)

    @either.cached("users", ignore=["session"])
    def given(session: Session) -> str:
        return session.get_one(User, 1).name

    @either.cached("users")
    def inner() -> str:
        return hidden.get_one(User, 1).name

    @either.cached("users")
    def name() -> str:
        return given(hidden) if way == "passed on" else inner() if way == "nested" else inner.__wrapped__()

    with hidden:
        assert [given(hidden), inner(), name(), name(), runs(either)] == ["Ada"] * 4 + [3]
        hidden.get_one(User, 1).name = "new"
        assert name() == "new"


def test_changes_in_a_session_that_a_function_does_not_use_leave_it_cached(faked: Client, engine: Engine) -> None:
    count = itertools.count()

    @faked.cached("users", ignore=["session"])
    def find(kind: str, session: Session) -> int:
        if kind == "own":
            with Session(engine) as own:
                own.get(User, 1)
        elif kind == "given":
            session.get(User, 1)
        return next(count)

    with Session(engine) as replica, Session(engine) as primary:
        assert [find(kind, replica) for kind in ("none", "own", "given")] == [0, 1, 2]
        primary.get_one(User, 2).name = "new"
        assert [find(kind, replica) for kind in ("none", "own", "given")] == [0, 1, 2]
