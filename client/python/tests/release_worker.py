"""An application that runs with this release or the previous one. It evaluates one expression per line of input."""

import os
import sys
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

from sqlalchemy import Column, Integer, String, create_engine, orm

from cluster import connect
from groupcache import Pickle

cache = connect(os.environ["CACHE_ADDRESS"])
source = {"text": ""}


@dataclass
class Row:
    text: str


@dataclass
class User:
    text: str
    blocked: bool = False


@cache.cached("users")
def row(number: int, more: object = None) -> Row:
    return Row(source["text"])


@cache.cached("users", key="raw:{number}")
def raw(number: int) -> bytes:
    return source["text"].encode()


@cache.cached("users", codec=Pickle())
def pickled() -> Row:
    return Row(source["text"])


@cache.cached("users", codec=Pickle(secret="secret"))
def signed() -> str:
    return source["text"]


@cache.cached("users", version=2)
def versioned() -> str:
    return source["text"]


@cache.cached("users")
def user() -> User:
    return User(source["text"], blocked=True)


@cache.cached("users")
def meeting() -> tuple[str, datetime]:
    return source["text"], datetime(2026, 3, 28, tzinfo=ZoneInfo("Europe/Berlin"))


shared_meeting = cache.cached("users", key="meeting")(meeting.__wrapped__)


class Repository:
    @cache.cached("users", ignore=["self"])
    def find(self) -> str:
        return source["text"]


class Users(Repository):
    pass


class Orders(Repository):
    pass


@cache.cached("users")
def price(amount: Decimal, is_net: bool = True) -> str:
    return source["text"]


@dataclass
class Token:
    text: str

    def __post_init__(self) -> None:
        self.made_for = source["text"]


@cache.cached("users")
def token() -> Token:
    return Token(source["text"])


@dataclass
class Name:
    text: str
    known_hash: int = 0

    def __getstate__(self) -> dict[str, Any]:
        return {"text": self.text}


@cache.cached("users")
def name() -> Name:
    return Name(source["text"], known_hash=os.getpid())


class Base(orm.DeclarativeBase):
    pass


class Note(Base):
    __tablename__ = "notes"
    id = Column(Integer, primary_key=True)
    text = Column(String)


engine = create_engine("sqlite://")
Base.metadata.create_all(engine)


@cache.cached("users", ignore=["session"])
def find_notes(session: orm.Session) -> list[Note]:
    session.query(Note).delete()
    session.add_all(Note(id=number, text=source["text"]) for number in range(2))
    session.commit()
    return session.query(Note).all()


def notes() -> list[object]:
    with orm.Session(engine) as session:
        return [(note.id, note.text, note in session) for note in find_notes(session)]


vars(notes)["remove"] = find_notes.remove

if __name__ == "__main__":
    for line in sys.stdin:
        print(repr(eval(line)))
