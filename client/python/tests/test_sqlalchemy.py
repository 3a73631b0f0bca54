"""Cached functions inside SQLAlchemy's transactions, blocking and async, with SQLite and PostgreSQL."""

import asyncio
import contextvars
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest
from psycopg import sql
from sqlalchemy import Connection, Engine, NullPool, create_engine, select, text, update
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from cluster import TIMEOUT, Cluster
from groupcache import Client
from groupcache._routing import _follow_sqlalchemy
from groupcache.sqlalchemy import SQLAlchemyTransactions
from groupcache.testing import fake_cluster


class Base(DeclarativeBase):
    pass


class Account(Base):
    __tablename__ = "accounts"
    id: Mapped[int] = mapped_column(primary_key=True)
    role: Mapped[str]


class Roles:
    """A cached lookup, whose session is an argument or is hidden from the client."""

    def __init__(self, cache: Client, engine: Engine, is_hidden: bool) -> None:
        self.engine = engine
        self.loads = 0
        self._is_hidden = is_hidden

        @cache.cached("users", ignore=["session"])
        def find(session: Any) -> str:
            self.loads += 1
            return str((session() if is_hidden else session).get_one(Account, 1).role)

        self.find = find

    def read(self, session: Session) -> str:
        return self.find((lambda: session) if self._is_hidden else session)

    def read_elsewhere(self) -> str:
        with Session(self.engine) as session:
            return contextvars.Context().run(self.read, session)

    def change_elsewhere(self) -> None:
        with self.engine.begin() as connection:
            connection.execute(update(Account).values(role="new"))
        contextvars.Context().run(self.find.remove)


@pytest.fixture(params=["sqlite", "postgres"])
def engine(request: pytest.FixtureRequest, postgres: str, tmp_path: Path) -> Iterator[Engine]:
    urls = {"sqlite": f"sqlite:///{tmp_path}/database", "postgres": f"postgresql+psycopg://postgres@/?host={postgres}"}
    engine = create_engine(urls[request.param])
    Base.metadata.create_all(engine)
    with Session(engine) as session, session.begin():
        session.add_all([Account(id=1, role="old"), Account(id=2, role="other")])
    yield engine
    Base.metadata.drop_all(engine)
    engine.dispose()


@pytest.fixture(params=["argument", "hidden"])
def roles(request: pytest.FixtureRequest, cache: Client, engine: Engine) -> Roles:
    return Roles(cache, engine, request.param == "hidden")


def assign(session: Session) -> None:
    session.get_one(Account, 1).role = "new"


def execute(session: Session) -> None:
    session.execute(update(Account).values(role="new"))


@pytest.mark.parametrize("change", [assign, execute])
def test_a_row_that_is_rolled_back_is_not_cached(roles: Roles, change: Callable[[Session], None]) -> None:
    with Session(roles.engine) as session:
        change(session)
        assert roles.read(session) == "new"
    assert roles.read_elsewhere() == "old"


def test_a_row_that_the_session_had_before_does_not_undo_a_removal(roles: Roles) -> None:
    with Session(roles.engine) as session:
        seen = session.get_one(Account, 1)
        roles.change_elsewhere()
        assert roles.read(session) == seen.role == "old"
    assert roles.read_elsewhere() == "new"


@pytest.mark.parametrize("engine", ["postgres"], indirect=True)
def test_only_a_snapshot_that_the_function_has_begun_is_cached(roles: Roles) -> None:
    with Session(roles.engine.execution_options(isolation_level="REPEATABLE READ")) as session:
        session.get(Account, 2)
        roles.change_elsewhere()
        assert roles.read(session) == "old"
        session.rollback()
        assert roles.read(session) == "new"
    assert [roles.read_elsewhere(), roles.loads] == ["new", 2]


def test_a_session_that_has_only_read_other_rows_uses_the_cache(roles: Roles) -> None:
    with Session(roles.engine) as session:
        other = session.get_one(Account, 2)
        assert [roles.read(session), roles.read(session), other.role] == ["old", "old", "other"]
    assert roles.loads == 1


def test_a_removal_holds_after_the_commit(roles: Roles) -> None:
    with Session(roles.engine) as session, session.begin():
        execute(session)
        with session.begin_nested():
            roles.find.remove()
        assert roles.read_elsewhere() == "old"
        assert roles.read(session) == "new"
    assert roles.read_elsewhere() == "new"


def test_a_removal_finds_a_session_that_began_in_another_context(roles: Roles) -> None:
    with Session(roles.engine) as session:
        # As in a dependency of FastAPI.
        account = contextvars.copy_context().run(session.get_one, Account, 1)
        account.role = "new"
        roles.find.remove()
        assert roles.read_elsewhere() == "old"
        session.commit()
    assert roles.read_elsewhere() == "new"


@pytest.mark.parametrize("removes_first", [False, True])
def test_a_removal_holds_if_its_context_never_calls_the_session(roles: Roles, removes_first: bool) -> None:
    with Session(roles.engine) as session:
        # FastAPI runs each blocking dependency, and its end, in a copy of the context.
        account = contextvars.copy_context().run(session.get_one, Account, 1)
        steps = [lambda: setattr(account, "role", "new"), roles.find.remove]
        for step in reversed(steps) if removes_first else steps:
            contextvars.copy_context().run(step)
        assert roles.read_elsewhere() == "old"
        contextvars.copy_context().run(session.commit)
    assert roles.read_elsewhere() == "new"


@pytest.mark.parametrize("engine", ["sqlite"], indirect=True)
@pytest.mark.parametrize(("is_shared", "repeated"), [(False, 0), (True, 2)])
def test_only_a_shared_session_repeats_the_removals_of_others_and_joins_them(
    faked: Client, engine: Engine, is_shared: bool, repeated: int
) -> None:
    find = faked.cached("users", key="{number}")(lambda number: number)
    with Session(engine) as session:
        if is_shared:
            contextvars.copy_context().run(session.begin)
        assign(session)
        for number in range(5):
            contextvars.Context().run(find.remove, number)
            contextvars.Context().run(faked.group("users").remove_tags, "tag")
        session.commit()
    assert faked.stats().groups["users"].writes == 10 + repeated


def test_versions_that_cannot_be_followed_are_refused(monkeypatch: pytest.MonkeyPatch, faked: Client) -> None:
    monkeypatch.setattr("groupcache._routing._follow_sqlalchemy", _follow_sqlalchemy.__wrapped__)
    monkeypatch.setattr("sqlalchemy.__version__", "1.4.54")
    assert faked.group("users").get_or_load("k", str.upper) == "K"
    monkeypatch.setattr("sqlalchemy.__version__", "1.3.24")
    with pytest.raises(RuntimeError, match="upgrade it"):
        faked.cached("users")
    with pytest.raises(RuntimeError, match="upgrade it"):
        faked.group("users").get_or_load("k", str.upper)
    declared = Client("127.0.0.1:1", transactions=SQLAlchemyTransactions())
    with fake_cluster(declared):
        assert declared.group("users").get_or_load("k", str.upper) == "K"


def test_a_removal_after_the_commit_outlasts_the_rollback_of_the_next_transaction(roles: Roles) -> None:
    assert roles.read_elsewhere() == "old"
    with Session(roles.engine) as session:
        assign(session)
        session.commit()
        session.add(Account(id=3, role="never committed"))
        roles.find.remove()
    assert roles.read_elsewhere() == "new"


def test_a_repository_and_a_connection_read_their_own_writes(cache: Client, engine: Engine) -> None:
    class Repository:
        def __init__(self, source: Session | Connection) -> None:
            self.source = source

        @cache.cached("users", ignore=["self"])
        def role(self) -> str:
            return self.source.scalars(select(Account.role).filter_by(id=1)).one()

    sources: list[Session | Connection] = [Session(engine), engine.connect()]
    for source in sources:
        with source:
            assert Repository(source).role() == "old"
            source.execute(update(Account).values(role="new"))
            assert Repository(source).role() == "new"


def test_a_getter_that_writes_is_not_cached_nor_is_its_caller(cache: Client, engine: Engine) -> None:
    users = cache.group("users")

    def change(keys: list[str]) -> dict[str, str]:
        execute(session)
        return dict.fromkeys(keys, "new")

    expected = {f"inner {number}": "new" for number in range(10)}
    with Session(engine) as session:
        assert users.get_or_load("outer", lambda _: users.get_or_load_many(expected, change)) == expected
    assert users.get_many(["outer", *expected]) == {}


def test_a_commit_succeeds_although_its_removal_fails(engine: Engine, caplog: pytest.LogCaptureFixture) -> None:
    cache = Client("127.0.0.1:1")
    with fake_cluster(cache) as fake, Session(engine) as session, session.begin():
        assign(session)
        cache.group("users").remove_tags("accounts")
        fake.available = False
    assert "after a commit has failed" in caplog.text


def test_sets_wait_for_the_commit_and_end_with_their_savepoint(cluster: Cluster, cache: Client, engine: Engine) -> None:
    with Client(cluster.address, read_timeout=TIMEOUT, transactions=SQLAlchemyTransactions()) as client:
        users = client.group("users")
        with Session(engine) as session:
            assign(session)
            users.set("rolled back", 1)
            session.rollback()
            assign(session)
            users.set("kept", 1)
            with session.begin_nested() as savepoint:
                with session.begin_nested():
                    users.set("rolled back", 1)
                savepoint.rollback()
            assert users.get("kept") is None
            session.commit()
        assert users.get_many(["kept", "rolled back"]) == {"kept": 1}


def test_async_sessions(cache: Client, engine: Engine) -> None:
    url = engine.url.set(drivername="sqlite+aiosqlite") if engine.name == "sqlite" else engine.url
    async_engine = create_async_engine(url, poolclass=NullPool)

    @cache.cached("users", ignore=["session"])
    async def find(session: AsyncSession) -> str:
        return (await session.get_one(Account, 1)).role

    async def request() -> str:
        async with AsyncSession(async_engine) as session:
            await session.get(Account, 2)
            return await find(session)

    async def read_elsewhere() -> str:
        return await contextvars.Context().run(asyncio.create_task, request())

    async def main() -> None:
        async with AsyncSession(async_engine) as writer, AsyncSession(async_engine) as reader:
            seen = await reader.get_one(Account, 1)
            await writer.run_sync(execute)
            assert await find(writer) == "new"
            await find.remove()
            assert await read_elsewhere() == "old"
            assert await cache.async_group("users").get(find.key()) == "old"
            await writer.commit()
            assert await find(reader) == seen.role == "old"
            assert await read_elsewhere() == "new"

    asyncio.run(main())


@pytest.mark.parametrize("engine", ["postgres"], indirect=True)
@pytest.mark.parametrize(
    "statement", [sql.SQL("UPDATE accounts SET role = 'new'"), b"UPDATE accounts SET role = 'new'"]
)
def test_a_statement_that_is_no_string_runs_and_counts_as_a_write(roles: Roles, statement: Any) -> None:
    with Session(roles.engine) as session:
        session.connection().exec_driver_sql(statement)
        assert roles.read(session) == "new"
    assert roles.read_elsewhere() == "old"


@pytest.mark.parametrize("engine", ["sqlite"], indirect=True)
def test_a_hook_that_fails_only_prevents_caching(roles: Roles, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("groupcache._sqlalchemy_connections._isolation_level", lambda _: 1 / 0)
    assert [roles.read_elsewhere(), roles.read_elsewhere(), roles.loads] == ["old", "old", 2]


def test_the_uuids_of_asyncpg_are_cached(faked: Client, postgres: str) -> None:
    async_engine = create_async_engine(f"postgresql+asyncpg://postgres@/?host={postgres}", poolclass=NullPool)

    @faked.cached("users")
    async def find() -> list[UUID]:
        async with async_engine.connect() as connection:
            return list(await connection.scalars(text("SELECT gen_random_uuid()")))

    (original,), (hit,) = asyncio.run(find()), asyncio.run(find())
    assert hit == original
    assert type(hit) is type(original) is not UUID
