"""Invalidates a cached function through the transaction that changes its row."""

import os

import psycopg

import groupcache

cache = groupcache.Client(os.environ["GROUPCACHE_ADDRESS"])


@cache.cached("users")
def find_user(user_id: int) -> str | None:
    with psycopg.connect() as database:
        row = database.execute("select name from users where id = %s", [user_id]).fetchone()
        return row[0] if row else None


def save_name(database: psycopg.Connection, user_id: int, name: str) -> None:
    database.execute("update users set name = %s where id = %s", [name, user_id])
    key = find_user.key(user_id)
    database.execute("insert into user_removals values (%s)", [key])
    database.execute("delete from user_removals where key = %s", [key])  # the WAL keeps the insert


def rename(user_id: int, name: str) -> None:
    with psycopg.connect() as database:  # commits at the end
        save_name(database, user_id, name)
    find_user.remove(user_id)  # so that the next read is fresh, without waiting for the feed
