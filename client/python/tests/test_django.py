"""Cached functions inside Django's transactions, with SQLite and PostgreSQL."""

import asyncio
import contextlib
import threading
import unittest
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import django.test
import pytest
from asgiref.sync import async_to_sync, sync_to_async
from django.db import connections, transaction

from cluster import TIMEOUT, Cluster, wait_until
from conftest import Python
from groupcache import Client, UnknownGroupError
from groupcache.django import DjangoTransactions
from groupcache.testing import fake_cluster

CLIENT_BEFORE_DJANGO = """
import os
import groupcache

cache = groupcache.Client(os.environ["GROUPCACHE_ADDRESS"], read_timeout=30)
name = "uncommitted"
find = cache.cached("users", key="early")(lambda: name)

from django.conf import settings
from django.db import transaction

cache.group("users").get_or_load("unconfigured", str)
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
with transaction.atomic():
    find()
name = "committed"
print(find())
"""

only_postgres = pytest.mark.parametrize("alias", ["postgres"])


@dataclass
class Name:
    alias: str
    cache: Client
    read: Callable[[], str]
    remove: Callable[[], None]

    def write(self, value: str) -> None:
        execute(self.alias, f"UPDATE users SET name = '{value}'")

    def loads(self) -> int:
        return self.cache.stats().groups["users"].getter_calls


def execute(alias: str, sql: str) -> Any:
    with connections[alias].cursor() as cursor:
        cursor.execute(sql)
        return cursor.description and cursor.fetchone()


def in_another_request(function: Callable[[], object]) -> object:
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(function)
        pool.submit(connections.close_all)
        return result.result()


@pytest.fixture(scope="module")
def tables(database: None) -> None:
    # In this mode, a transaction reads from a snapshot.
    execute("default", "PRAGMA journal_mode = WAL")
    for alias in "default", "postgres":
        execute(alias, "CREATE TABLE users AS SELECT '' AS name")
    execute("postgres", "CREATE FUNCTION change() RETURNS void LANGUAGE sql AS $$UPDATE users SET name = 'hidden'$$")


@pytest.fixture(params=["default", "postgres", "repeatable_read"])
def alias(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def client(cluster: Cluster, tables: None) -> Iterator[Client]:
    with Client(cluster.address, read_timeout=TIMEOUT) as cache:
        yield cache


@pytest.fixture
def deferring(cluster: Cluster, tables: None) -> Iterator[Client]:
    with Client(cluster.address, read_timeout=TIMEOUT, transactions=DjangoTransactions()) as cache:
        yield cache


@pytest.fixture(params=["blocking", "asyncio"])
def name(request: pytest.FixtureRequest, client: Client, alias: str) -> Name:
    @client.cached("users", key="name")
    def find() -> str:
        return str(execute(alias, "SELECT name FROM users")[0])

    @client.cached("users", key="name")
    async def find_async() -> str:
        return await sync_to_async(find.__wrapped__)()

    execute(alias, "UPDATE users SET name = 'old'")
    find.remove()
    if request.param == "blocking":
        return Name(alias, client, find, find.remove)
    return Name(alias, client, lambda: async_to_sync(find_async)(), lambda: async_to_sync(find_async.remove)())


def test_an_uncommitted_value_is_seen_only_by_its_transaction(name: Name) -> None:
    with transaction.atomic(name.alias):
        name.write("uncommitted")
        assert name.read() == "uncommitted"
        assert in_another_request(name.read) == "old"
        assert name.read() == "uncommitted"
        transaction.set_rollback(True, name.alias)
    assert name.read() == "old"


@pytest.mark.parametrize("alias", ["default", "repeatable_read"])
def test_an_old_snapshot_does_not_undo_a_removal(name: Name) -> None:
    with transaction.atomic(name.alias):
        execute(name.alias, "SELECT name FROM users")
        in_another_request(lambda: name.write("new"))
        in_another_request(name.remove)
        assert name.read() == "old"
        assert in_another_request(name.read) == "new"
        assert name.read() == "old"
    assert name.read() == "new"


def test_a_removal_waits_for_the_commit(name: Name) -> None:
    with transaction.atomic(name.alias):
        name.write("new")
        name.remove()
        assert in_another_request(name.read) == "old"
    assert name.read() == "new"


@only_postgres
def test_a_removal_outlasts_the_rollback_of_another_database(name: Name) -> None:
    assert name.read() == "old"
    with transaction.atomic("default"):
        name.write("new")
        name.remove()
        transaction.set_rollback(True, "default")
    assert name.read() == "new"


@only_postgres
def test_a_removal_outlasts_the_rollback_of_its_savepoint(name: Name) -> None:
    with transaction.atomic(name.alias):
        name.write("new")
        with transaction.atomic(name.alias):
            name.remove()
            transaction.set_rollback(True, name.alias)
        assert in_another_request(name.read) == "old"
    assert name.read() == "new"


def test_an_outage_neither_fails_a_transaction_nor_delays_each_of_its_removals(client: Client) -> None:
    with fake_cluster(client) as fake, transaction.atomic():
        fake.available = False
        for tag in "abc":
            client.group("users").remove_tags(tag)
        fake.available = True
    stats = client.stats().groups["users"]
    assert (stats.errors, stats.writes) == (1, 4)


@only_postgres
def test_a_removal_precedes_earlier_callbacks_that_read_or_raise(name: Name) -> None:
    seen = [name.read()]

    @transaction.atomic(name.alias)
    def view() -> None:
        transaction.on_commit(lambda: seen.append(name.read()), name.alias)
        transaction.on_commit(lambda: 1 / 0, name.alias)
        name.write("new")
        name.remove()

    with pytest.raises(ZeroDivisionError):
        view()
    assert seen == ["old", "new"]


def test_writes_keep_their_order_and_a_failed_one_skips_no_other(deferring: Client) -> None:
    users = deferring.group("users")
    seen = []

    @transaction.atomic
    def view() -> None:
        transaction.on_commit(lambda: seen.append(users.get("ordered")))
        deferring.group("misspelled").remove("k")
        users.set("ordered", "first")
        users.set("ordered", "second")
        with transaction.atomic():
            users.set("ordered", "rolled back")
            transaction.set_rollback(True)

    with pytest.raises(UnknownGroupError):
        view()
    assert seen == ["second"]


@only_postgres
@pytest.mark.parametrize("statement", ["UPDATE users SET name = name", "SELECT name FROM users FOR UPDATE"])
def test_read_committed_uses_the_cache_until_it_writes_or_locks(name: Name, statement: str) -> None:
    # As with ATOMIC_REQUESTS.
    for loads in 1, 2:
        with transaction.atomic(name.alias):
            execute(name.alias, "SELECT count(*) FROM users")
            assert [name.read(), name.read(), name.loads()] == ["old", "old", loads]
            execute(name.alias, statement)
            assert [name.read(), name.loads()] == ["old", loads + 1]


@only_postgres
def test_the_write_of_a_stored_procedure_is_not_cached(name: Name) -> None:
    with transaction.atomic(name.alias), connections[name.alias].cursor() as cursor:
        cursor.callproc("change")
        assert name.read() == "hidden"
        transaction.set_rollback(True, name.alias)
    assert name.read() == "old"


@pytest.mark.parametrize("is_faked", [False, True])
def test_a_test_case_caches_and_leaves_nothing_behind(name: Name, is_faked: bool) -> None:
    class Case(django.test.TestCase):
        databases = "__all__"

        def check(self) -> None:
            with fake_cluster(name.cache) if is_faked else contextlib.nullcontext():
                assert name.read() == "old"
                name.write("new")
                assert name.read() == "old", "a missing removal must show"
                name.remove()
                assert name.read() == "new"
                with transaction.atomic(name.alias):
                    name.write("rolled back")
                    name.remove()
                    assert name.read() == "rolled back"
                    transaction.set_rollback(True, name.alias)
                assert name.read() == "new"

    result = unittest.TestSuite([Case("check"), Case("check")]).run(unittest.TestResult())
    assert (result.testsRun, result.errors, result.failures) == (2, [], [])
    assert name.read() == "old"


def test_a_hit_in_a_coroutine_does_not_wait_for_the_thread_of_its_queries(client: Client) -> None:
    has_hit = threading.Event()

    @client.cached("users")
    async def find() -> str:
        return "value"

    async def view() -> None:
        await find()
        busy = asyncio.create_task(sync_to_async(has_hit.wait)(TIMEOUT))
        await asyncio.sleep(0)
        assert await find() == "value"
        has_hit.set()
        assert await busy

    asyncio.run(view())


def test_a_client_follows_django_even_if_it_was_created_first(python: Python) -> None:
    assert python("-c", CLIENT_BEFORE_DJANGO).communicate()[0] == "committed\n"


def test_by_default_a_rollback_drops_no_write_of_a_group(client: Client) -> None:
    notes = client.group("notes")
    notes.set("lock", "held")
    with transaction.atomic():
        notes.remove("lock")
        notes.set("session", "new")
        assert notes.get("session") == "new"
        transaction.set_rollback(True)
    assert notes.get_many(["lock", "session"]) == {"session": "new"}


def test_in_a_test_case_the_removals_of_a_group_reach_its_getters(client: Client) -> None:
    users = client.group("users")

    class Case(django.test.TestCase):
        def check(self) -> None:
            assert users.get_or_load("k", lambda _: "old") == "old"
            assert users.get_or_load("k", lambda _: "new") == "old"
            users.remove("k")
            assert users.get_or_load("k", lambda _: "new") == "new"

    result = unittest.TestSuite([Case("check")]).run(unittest.TestResult())
    assert (result.testsRun, result.errors, result.failures) == (1, [], [])


@only_postgres
def test_without_autocommit_nothing_is_cached_and_a_removal_is_sent_at_once(name: Name) -> None:
    assert name.read() == "old"
    transaction.set_autocommit(False, name.alias)
    try:
        name.write("new")
        assert name.read() == "new"
        transaction.commit(name.alias)
        name.remove()
        assert in_another_request(name.read) == "new"
    finally:
        transaction.rollback(name.alias)
        transaction.set_autocommit(True, name.alias)


def test_a_blocking_view_can_run_its_own_event_loop(client: Client) -> None:
    @client.cached("users")
    async def find() -> str:
        return "value"

    def view() -> str:
        asyncio.run(find.remove())
        return asyncio.run(find())

    assert asyncio.run(sync_to_async(view)()) == "value"


def test_a_removal_that_is_canceled_while_it_waits_for_the_thread_of_its_queries_is_repeated(client: Client) -> None:
    is_canceled = threading.Event()
    names = iter(["old", "new"])

    @client.cached("users", key="canceled")
    async def find() -> str:
        return next(names)

    async def view() -> None:
        assert await find() == "old"
        busy = asyncio.create_task(sync_to_async(is_canceled.wait)(TIMEOUT))
        removal = asyncio.create_task(find.remove())
        await asyncio.sleep(0)
        removal.cancel()
        is_canceled.set()
        await asyncio.wait([busy, removal])

    asyncio.run(view())
    wait_until(lambda: asyncio.run(find()) == "new")
