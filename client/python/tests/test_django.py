"""Cached functions inside Django's transactions, with a real database."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import django
import pytest
from asgiref.sync import async_to_sync, sync_to_async
from django.conf import settings
from django.db import connection, transaction

from cluster import TIMEOUT, Cluster
from groupcache import Client
from groupcache.django import DjangoTransactions


@dataclass
class Name:
    read: Callable[[], str]
    remove: Callable[[], None]


def execute(sql: str) -> Any:
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchone()


def in_another_request(function: Callable[[], object]) -> object:
    with ThreadPoolExecutor() as pool:
        return pool.submit(function).result()


@pytest.fixture(scope="module")
def database(tmp_path_factory: pytest.TempPathFactory) -> None:
    file = tmp_path_factory.mktemp("django") / "database"
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": file}})
    django.setup()
    # In this mode, a transaction reads from a snapshot.
    execute("PRAGMA journal_mode = WAL")
    execute("CREATE TABLE users AS SELECT '' AS name")


@pytest.fixture(params=["blocking", "asyncio"])
def name(request: pytest.FixtureRequest, cluster: Cluster, database: None) -> Iterator[Name]:
    with Client(cluster.address, read_timeout=TIMEOUT, transactions=DjangoTransactions()) as cache:

        @cache.cached("users", key="name")
        def find() -> str:
            return str(execute("SELECT name FROM users")[0])

        @cache.cached("users", key="name")
        async def find_async() -> str:
            return await sync_to_async(find.__wrapped__)()

        execute("UPDATE users SET name = 'old'")
        find.remove()
        if request.param == "blocking":
            yield Name(find, find.remove)
        else:
            yield Name(lambda: async_to_sync(find_async)(), lambda: async_to_sync(find_async.remove)())


def test_an_uncommitted_value_is_seen_only_by_its_transaction(name: Name) -> None:
    with transaction.atomic():
        execute("UPDATE users SET name = 'uncommitted'")
        assert name.read() == "uncommitted"
        assert in_another_request(name.read) == "old"
        assert name.read() == "uncommitted"
        transaction.set_rollback(True)
    assert name.read() == "old"


def test_an_old_snapshot_does_not_undo_a_removal(name: Name) -> None:
    with transaction.atomic():
        execute("SELECT name FROM users")
        in_another_request(lambda: execute("UPDATE users SET name = 'new'"))
        in_another_request(name.remove)
        assert name.read() == "old"
    assert name.read() == "new"


def test_a_removal_waits_for_the_commit(name: Name) -> None:
    with transaction.atomic():
        execute("UPDATE users SET name = 'new'")
        name.remove()
        assert in_another_request(name.read) == "old"
    assert name.read() == "new"
