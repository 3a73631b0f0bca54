"""Rows of SQLAlchemy and SQLModel behave after a hit as they do after a query."""

import asyncio
import sys
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import sqlmodel
from sqlalchemy import JSON, Engine, ForeignKey, create_engine, event, inspect, orm, select
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.ext.mutable import MutableDict
from sqlalchemy.orm import Mapped, Session, mapped_column, relationship, selectinload

from groupcache import Client


class Base(orm.DeclarativeBase):
    pass


class Team(Base):
    __tablename__ = "teams"
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str] = mapped_column(default="old")
    history: Mapped[str] = mapped_column(default="long", deferred=True)
    options: Mapped[dict[str, int]] = mapped_column(MutableDict.as_mutable(JSON), default=dict)
    members: Mapped[list["Member"]] = relationship(back_populates="team", cascade="all, delete-orphan")
    is_leading = False

    @orm.reconstructor
    def reset_score(self) -> None:
        self.score = 0


class Member(Base):
    __tablename__ = "members"
    __mapper_args__: Any = {"polymorphic_on": "kind", "polymorphic_identity": "member"}  # noqa: RUF012
    id: Mapped[int] = mapped_column(primary_key=True)
    kind: Mapped[str]
    team_id: Mapped[int] = mapped_column(ForeignKey(Team.id))
    team: Mapped[Team] = relationship(back_populates="members")


class Captain(Member):
    __mapper_args__: Any = {"polymorphic_identity": "captain"}  # noqa: RUF012


class Hero(sqlmodel.SQLModel, table=True):
    id: uuid.UUID = sqlmodel.Field(default_factory=uuid.uuid4, primary_key=True)
    name: str = "old"
    powers: list["Power"] = sqlmodel.Relationship()


class Power(sqlmodel.SQLModel, table=True):
    id: int = sqlmodel.Field(primary_key=True)
    hero_id: uuid.UUID | None = sqlmodel.Field(default=None, foreign_key="hero.id")


HERO = uuid.UUID(int=10)
Find = Callable[[Session], Team]


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[Engine]:
    engine = create_engine(f"sqlite:///{tmp_path}/database")
    Base.metadata.create_all(engine)
    sqlmodel.SQLModel.metadata.create_all(engine)
    with Session(engine) as session, session.begin():
        session.add_all([Team(id=1, members=[Member(id=1), Captain(id=2)]), Hero(id=HERO, powers=[Power(id=1)])])
    yield engine
    engine.dispose()


def record_queries(engine: Engine) -> list[str]:
    queries: list[str] = []
    event.listen(engine, "before_cursor_execute", lambda *arguments: queries.append(arguments[2]))
    return queries


def warmed(cache: Client, engine: Engine, query: Callable[[Session], Any]) -> Any:
    find = cache.cached("users", key="rows")(query)
    with Session(engine) as session:
        find(session)
    return find


def with_members(session: Session) -> Team:
    return session.get_one(Team, 1, options=[selectinload(Team.members).joinedload(Member.team)])


def test_loaded_relationships_need_no_query_and_others_load(either: Client, engine: Engine) -> None:
    find = warmed(either, engine, with_members)
    queries = record_queries(engine)
    with Session(engine) as session:
        team = find(session=session)
        assert [(type(member), member.team) for member in team.members] == [(Member, team), (Captain, team)]
        assert session.get_one(Team, 1) is team
        assert not session.dirty
        assert not queries
        assert team.history == "long"


@pytest.mark.parametrize("query", [with_members, lambda session: session.get(Team, 1)])
def test_changes_to_a_hit_are_committed(faked: Client, engine: Engine, query: Find) -> None:
    find = warmed(faked, engine, query)
    with Session(engine) as session:
        team = find(session)
        team.name = "new"
        team.options["size"] = 1
        team.members.pop()
        session.commit()
        assert (team.name, team.options, len(team.members)) == ("new", {"size": 1}, 1)
    assert faked.stats().groups["users"].hits == 1


def test_the_rows_that_the_session_has_take_precedence(faked: Client, engine: Engine) -> None:
    find = warmed(faked, engine, with_members)
    with Session(engine) as session:
        team = session.get_one(Team, 1)
        session.commit()
        queries = record_queries(engine)
        assert find(session) is find(session) is team
        assert (team.name, team.members[0].team) == ("old", team)
        assert not queries
        team.options["size"] = 1
        assert find(session).options == {"size": 1}
        session.commit()
        assert team.options == {"size": 1}


def with_score(session: Session) -> Team:
    team = session.get_one(Team, 1)
    team.score = 3
    team.is_leading = True
    return team


def test_a_reconstructor_does_not_undo_what_the_function_has_set(faked: Client, engine: Engine) -> None:
    find = warmed(faked, engine, with_score)
    with Session(engine) as session:
        assert find(session).score == 3
    assert faked.stats().groups["users"].hits == 1


def test_a_row_that_the_session_has_gets_the_attributes_that_it_lacks(faked: Client, engine: Engine) -> None:
    find = warmed(faked, engine, with_score)
    with Session(engine) as session:
        team = session.get_one(Team, 1)
        assert find(session) is team
        assert team.is_leading
    assert faked.stats().groups["users"].hits == 1


def test_rows_can_be_inside_other_values(faked: Client, engine: Engine) -> None:
    statement = select(Team, Team.name.label("title"))
    find = warmed(faked, engine, lambda session: [row._asdict() for row in session.execute(statement)])
    with Session(engine) as session:
        assert find(session) == [{"Team": session.get(Team, 1), "title": "old"}]
    assert faked.stats().groups["users"].hits == 1


def test_a_row_of_sqlmodel_can_be_dumped_changed_and_deleted(either: Client, engine: Engine) -> None:
    @either.cached("users", ignore=["session"])
    def find(session: Session, hero_id: uuid.UUID) -> Hero | None:
        return session.get(Hero, hero_id)

    for _ in range(2):
        with sqlmodel.Session(engine) as session:
            hero = find(session, HERO)
            assert hero is not None
            assert hero.model_dump() == {"id": HERO, "name": "old"}
            assert [power.id for power in hero.powers] == [1]
    with sqlmodel.Session(engine) as session:
        hero = find(session, HERO)
        assert hero is not None
        session.add(hero.sqlmodel_update({"name": "new"}))
        session.commit()
        assert hero.name == "new"
    with sqlmodel.Session(engine) as session:
        session.delete(find(session, HERO))
        session.commit()
        assert session.get(Hero, HERO) is None
    assert either.stats().groups["users"].getter_calls == 1


def test_detached_and_unsaved_rows_stay_so(faked: Client, engine: Engine) -> None:
    @faked.cached("users")
    def find() -> tuple[Team, Hero]:
        with Session(engine) as session:
            return with_members(session), Hero(name="unsaved")

    unsaved = find()[1]
    team, hero = find()
    assert inspect(team).detached
    assert len(team.members) == 2
    with Session(engine) as session:
        session.add(hero)
        session.commit()
        assert session.get_one(Hero, unsaved.id).name == "unsaved"


def test_a_global_session_has_to_be_named(faked: Client, engine: Engine, caplog: pytest.LogCaptureFixture) -> None:
    scoped = orm.scoped_session(orm.sessionmaker(engine))
    unnamed = faked.cached("users", key="unnamed")(lambda: scoped.get(Team, 1))
    named = faked.cached("users", key="named", session=scoped)(lambda: scoped.get(Team, 1))
    for find in [unnamed, named] * 2:
        assert find() in scoped
        scoped.remove()
    stats = faked.stats().groups["users"]
    assert (stats.uncacheable, stats.hits) == (2, 1)
    assert "name it with session=" in caplog.text


def test_a_row_whose_lazy_loads_are_filtered_is_not_cached(faked: Client, engine: Engine) -> None:
    criteria = orm.with_loader_criteria(Member, Member.id > 1)
    find = warmed(faked, engine, lambda session: session.get(Team, 1, options=[criteria]))
    with Session(engine) as session:
        assert [member.id for member in find(session).members] == [2]


FILTERED = Team.members.and_(Member.id > 1)


@pytest.mark.parametrize("expires", [False, True])
@pytest.mark.parametrize(
    ("options", "is_cached_if_expiring", "is_cached_otherwise"),
    [
        ([orm.lazyload(FILTERED)], False, False),
        ([orm.joinedload(FILTERED)], False, True),
        ([selectinload(FILTERED)], True, True),
        (
            [orm.with_loader_criteria(Member, Member.id > 1), selectinload(Team.members).joinedload(Member.team)],
            False,
            True,
        ),
    ],
)
def test_a_filtered_relationship_has_the_members_of_the_query_also_after_a_commit(
    faked: Client, engine: Engine, options: Any, is_cached_if_expiring: bool, is_cached_otherwise: bool, expires: bool
) -> None:
    def members(query: Any) -> list[int]:
        with Session(engine, expire_on_commit=expires) as session:
            team = query(session)
            before = len(team.members)
            session.commit()
            return [before, len(team.members)]

    find = faked.cached("users", key="rows")(lambda session: session.get(Team, 1, options=options))
    assert members(find) == members(find) == members(find.__wrapped__)
    assert faked.stats().groups["users"].hits == (is_cached_if_expiring if expires else is_cached_otherwise)


def test_the_listeners_of_a_session_see_each_row_of_a_hit(faked: Client, engine: Engine) -> None:
    find = warmed(faked, engine, lambda session: list(session.scalars(select(Member))))
    attached: list[object] = []
    with Session(engine) as session:
        event.listen(session, "after_attach", lambda _, row: attached.append(row))
        assert find(session) == attached


def test_each_row_of_a_list_can_be_changed_and_expires(faked: Client, engine: Engine) -> None:
    find = warmed(faked, engine, lambda session: list(session.scalars(select(Member).order_by(Member.id))))
    with Session(engine) as session:
        first, last = find(session)
        assert session.get_one(Member, 2) is last
        last.team_id = 7
        session.commit()
        assert inspect(last).expired
        assert (first.team.id, last.team_id, faked.stats().groups["users"].hits) == (1, 7, 1)


def test_a_row_of_a_hit_takes_few_calls(faked: Client, engine: Engine) -> None:
    """Unlike CPU time, their number does not depend on the host."""
    count = 200
    with Session(engine) as session, session.begin():
        session.add_all(Member(id=number, team_id=1) for number in range(3, count + 1))
    find = warmed(faked, engine, lambda session: list(session.scalars(select(Member))))
    events: list[str] = []
    with Session(engine) as session:
        sys.setprofile(lambda _frame, kind, _argument: events.append(kind))
        try:
            rows = find(session)
        finally:
            sys.setprofile(None)
    assert len(rows) == count
    assert events.count("call") < 8 * count


def test_an_async_session_of_a_repository_gets_the_rows(either: Client, engine: Engine) -> None:
    @dataclass
    class Teams:
        session: AsyncSession

        @either.cached("users", ignore=["self"])
        async def find(self) -> Team:
            return await self.session.run_sync(with_members)

    async def main() -> None:
        async_engine = create_async_engine(engine.url.set(drivername="sqlite+aiosqlite"))
        try:
            for _ in range(2):
                async with AsyncSession(async_engine) as session:
                    team = await Teams(session).find()
                    assert team.members[1] in session
        finally:
            await async_engine.dispose()

    asyncio.run(main())
    assert either.stats().groups["users"].getter_calls == 1


def test_the_search_for_sessions_evaluates_no_proxy(faked: Client) -> None:
    proxy = type("Proxy", (), {"__dict__": property(lambda _: pytest.fail("evaluated"))})()
    assert faked.cached("users", key="key")(lambda request: 1)(proxy) == 1
