"""Compares the CPU time of a local hit with SQLAlchemy rows with that of its query. It starts a node and PostgreSQL."""

import statistics
import tempfile
import time
from collections.abc import Callable
from datetime import datetime
from pathlib import Path

from sqlalchemy import Engine, ForeignKey, create_engine, select
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship, selectinload

import groupcache
from cluster import Cluster
from postgres import run_postgres

ROUNDS = 15
COUNTS = [1, 20, 500]
ROWS_PER_ROUND = 2000


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    customer: Mapped[str]
    total: Mapped[int]
    placed: Mapped[datetime]
    items: Mapped[list["Item"]] = relationship()


class Item(Base):
    __tablename__ = "items"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[int] = mapped_column(ForeignKey(Order.id), index=True)


def orders(session: Session, count: int, with_items: bool) -> list[Order]:
    options = [selectinload(Order.items)] if with_items else []
    return list(session.scalars(select(Order).where(Order.id < count).options(*options)))


def microseconds(engine: Engine, find: Callable[..., list[Order]], count: int, with_items: bool) -> float:
    """Each call has its own session, as in a request. The time of the database is not included."""
    calls = min(200, max(10, ROWS_PER_ROUND // count))
    started = time.process_time()
    for _ in range(calls):
        with Session(engine) as session:
            assert len(find(session, count, with_items)) == count
    return (time.process_time() - started) / calls * 1e6


def compare(cache: groupcache.Client, engine: Engine) -> None:
    cached = cache.cached("users", ignore=["session"])(orders)
    print("| Rows | Hit | Query | Ratio |\n|---|---:|---:|---:|")
    for with_items in False, True:
        for count in COUNTS:
            rounds = [
                [microseconds(engine, find, count, with_items) for find in (cached, orders)] for _ in range(ROUNDS + 1)
            ]
            # The first round has the miss. A median would hide the garbage collections that only some rounds have.
            hit, query = map(statistics.mean, zip(*rounds[1:], strict=True))
            name = f"{count}, each with two related rows" if with_items else count
            print(f"| {name} | {hit:,.0f} µs | {query:,.0f} µs | {hit / query:.2f} |", flush=True)


def main() -> None:
    with tempfile.TemporaryDirectory() as directory, Cluster(Path(directory), 1) as cluster, run_postgres() as host:
        engine = create_engine(f"postgresql+psycopg://postgres@/?host={host}")
        Base.metadata.create_all(engine)
        with Session(engine) as session, session.begin():
            for number in range(max(COUNTS)):
                columns = {"customer": f"customer {number}", "total": number, "placed": datetime(2020, 1, 2)}
                session.add(Order(id=number, items=[Item(), Item()], **columns))
        cluster.wait_until_caching()
        with groupcache.Client(cluster.address, strict=True) as cache:
            compare(cache, engine)
        engine.dispose()


if __name__ == "__main__":
    main()
