"""Removals that fail while a client is cut off from healthy nodes are repeated, or reported as lost."""

import asyncio
import time
from collections.abc import Iterator
from contextlib import closing, suppress

import pytest
from django.db import transaction
from sqlalchemy import create_engine, text
from sqlalchemy.orm import Session

from cluster import TIMEOUT, Cluster, wait_until
from conftest import Python
from groupcache import CacheError, Client, UnavailableError
from groupcache.django import DjangoTransactions
from groupcache.sqlalchemy import SQLAlchemyTransactions
from link import Cut, Link

KEYS = [f"row-{number}" for number in range(20)]
# They fill the first call of a long list.
OTHER_KEYS = ["other"] * 1024
LOST = "failed removals are lost"


@pytest.fixture
def link(cluster: Cluster) -> Iterator[Link]:
    with closing(Link(cluster.nodes[0].ip)) as link:
        yield link


@pytest.fixture
def cached(cache: Client) -> Client:
    """Another client, which has read the old values."""
    assert count_old(cache, current="old") == len(KEYS)
    return cache


def count_old(cache: Client, current: str = "new") -> int:
    values = cache.group("users").get_or_load_many(KEYS, lambda keys: dict.fromkeys(keys, current))
    return list(values.values()).count("old")


def check_repeats(link: Link, writer: Client, cached: Client) -> None:
    assert count_old(cached) == len(KEYS)
    link.restore()
    wait_until(lambda: writer.stats().pending_removals == 0)
    assert count_old(cached) == 0
    assert writer.stats().lost_removals == 0


@pytest.mark.parametrize("how", ["closed", "silent"])
def test_no_old_value_outlives_a_cut_and_a_lock_stays(link: Link, cached: Client, how: Cut) -> None:
    with Client(link.address) as writer:
        writer.ready(TIMEOUT)
        link.cut(how)
        with pytest.raises(CacheError):
            writer.group("users").with_timeout(0.2).remove_many(KEYS)
        with pytest.raises(CacheError):
            writer.group("notes").with_timeout(0.2).remove("lock")
        cached.group("notes").set("lock", "another caller's")
        assert writer.stats().pending_removals == len(KEYS) + 1
        check_repeats(link, writer, cached)
    assert cached.group("notes").get("lock") == "another caller's"


def test_the_parts_of_a_long_list_that_were_not_sent_are_repeated(link: Link, cached: Client) -> None:
    link.cut("closed")
    with Client(link.address) as writer:
        with pytest.raises(UnavailableError):
            writer.group("users").remove_many(OTHER_KEYS + KEYS)
        check_repeats(link, writer, cached)


def test_canceled_removals_are_repeated(link: Link, cached: Client) -> None:
    async def cancel_removals(writer: Client) -> None:
        users = writer.async_group("users")
        tasks = [asyncio.create_task(users.remove(key)) for key in KEYS[1:]]
        tasks.append(asyncio.create_task(users.remove_many(OTHER_KEYS + KEYS[:1])))
        await asyncio.sleep(0)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)

    link.cut("closed")
    with Client(link.address) as writer:
        with suppress(UnavailableError):
            writer.ready(0.01)
        # The client's thread then sees each call only after it was canceled.
        writer._connection.pause()
        asyncio.run(cancel_removals(writer))
        writer._connection.resume()
        wait_until(lambda: writer.stats().pending_removals == len(KEYS) + 1)
        check_repeats(link, writer, cached)


def test_all_writes_of_a_sqlalchemy_commit_are_repeated(link: Link, cached: Client) -> None:
    link.cut("closed")
    with Client(link.address, transactions=SQLAlchemyTransactions()) as writer:
        with Session(create_engine("sqlite://")) as session, session.begin():
            session.execute(text("CREATE TABLE changed (id INTEGER)"))
            session.execute(text("INSERT INTO changed VALUES (1)"))
            for key in KEYS:
                writer.group("users").set(key, "never stored")
        assert writer.stats().groups["users"].errors == 1
        check_repeats(link, writer, cached)
    assert set(cached.group("users").get_many(KEYS).values()) == {"new"}


@pytest.mark.usefixtures("database")
def test_all_removals_of_a_django_commit_are_repeated(link: Link, cached: Client) -> None:
    @transaction.atomic
    def view(writer: Client) -> None:
        for key in KEYS:
            writer.group("users").remove(key)

    link.cut("closed")
    with Client(link.address, transactions=DjangoTransactions()) as writer:
        with pytest.raises(UnavailableError):
            view(writer)
        assert writer.stats().groups["users"].errors == 1
        check_repeats(link, writer, cached)


@pytest.mark.usefixtures("database")
def test_invalidations_in_an_outage_are_repeated_although_their_transaction_rolls_back(
    link: Link, cached: Client
) -> None:
    link.cut("closed")
    with Client(link.address, transactions=DjangoTransactions()) as writer:
        with transaction.atomic():
            for prefix in "other", "row":
                writer.group("users").remove_prefixes(prefix)
            transaction.set_rollback(True)
        assert writer.stats().groups["users"].errors == 1
        check_repeats(link, writer, cached)


def test_removals_beyond_the_limit_are_counted_and_logged_once(link: Link, caplog: pytest.LogCaptureFixture) -> None:
    link.cut("closed")
    with Client(link.address, write_timeout=0.1) as writer:
        for _ in range(2):
            with pytest.raises(CacheError):
                writer.group("users").remove_many(map(str, range(15_000)))
        assert writer.stats().pending_removals == 10_000
        assert writer.stats().lost_removals == 10_000
        assert caplog.text.count(LOST) == 1


def test_repeats_can_be_disabled(link: Link) -> None:
    link.cut("closed")
    with Client(link.address, write_timeout=0.1, repeat_failed_removals=False) as writer:
        with pytest.raises(CacheError):
            writer.group("users").remove("k")
        assert writer.stats().pending_removals == 0


def test_close_delivers_what_is_pending(link: Link, cached: Client) -> None:
    link.cut("closed")
    with Client(link.address) as writer:
        with pytest.raises(UnavailableError):
            writer.group("users").remove_many(KEYS)
        link.restore()
    assert count_old(cached) == 0


def test_close_gives_up_on_a_silent_link_and_logs_the_loss(link: Link, caplog: pytest.LogCaptureFixture) -> None:
    writer = Client(link.address, write_timeout=0.2)
    writer.ready(TIMEOUT)
    link.cut("silent")
    with pytest.raises(CacheError):
        writer.group("users").remove_many(KEYS)
    started = time.monotonic()
    asyncio.run(writer.aclose())
    # Far less than a timeout for each key.
    assert time.monotonic() - started < 1.5
    assert writer.stats().lost_removals == len(KEYS)
    assert caplog.text.count(LOST) == 1


SCRIPT = """
import contextlib, logging, os, sys, groupcache
logging.basicConfig(stream=sys.stdout)

def fail_removal():
    cache = groupcache.Client(sys.argv[1], write_timeout=0.2)
    with contextlib.suppress(groupcache.CacheError):
        cache.group("users").remove("k")
    return cache
"""


@pytest.mark.parametrize("end", ["cache = fail_removal()", "fail_removal()"])
def test_the_end_of_a_script_logs_the_loss(python: Python, link: Link, end: str) -> None:
    link.cut("silent")
    output, _ = python("-c", SCRIPT + end, link.address).communicate(timeout=TIMEOUT)
    assert output.count(LOST) == 1


FORK = """
cache = fail_removal()
if os.fork() == 0:
    print("child", cache.stats().pending_removals)
    sys.exit()
os.wait()
print("parent", cache.stats().pending_removals)
"""


def test_after_a_fork_the_removals_stay_with_the_parent(python: Python, link: Link) -> None:
    link.cut("silent")
    output, _ = python("-W", "ignore", "-c", SCRIPT + FORK, link.address).communicate(timeout=TIMEOUT)
    child, parent, warning = output.splitlines()
    assert (child, parent) == ("child 0", "parent 1")
    assert LOST in warning
