"""django-redis, Flask-Caching, aiocache and cashews: their documented calls."""

import asyncio
import sys

import aiocache
import aiocache.lock
import django
import redis
from cashews import Cache
from django.conf import settings
from flask import Flask
from flask_caching import Cache as FlaskCache

HOST, PORT = sys.argv[1].split(":")
URL = f"redis://{HOST}:{PORT}"

settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": URL}})
django.setup()


def check_django_redis() -> None:
    """Includes what django-redis adds to Django's own backend."""
    from django.core.cache import cache

    cache.set("a", 1, timeout=60)
    assert cache.get("a") == 1 and cache.incr("a") == 2
    assert not cache.set("a", 5, nx=True) and cache.add("b", 1)
    assert 0 < cache.ttl("a") <= 60 and cache.ttl("missing") == 0
    assert cache.persist("a") and cache.ttl("a") is None and cache.expire("a", 30)
    assert cache.get_many(["a", "b", "missing"]) == {"a": 2, "b": 1}
    assert sorted(cache.keys("*")) == ["a", "b"] and sorted(cache.iter_keys("*")) == ["a", "b"]
    assert cache.delete_pattern("a*") == 1 and "a" not in cache
    assert cache.incr("new", ignore_key_check=True) == 1
    cache.clear()
    assert "b" not in cache


def check_flask() -> None:
    """Values, and the results of a function."""
    app = Flask(__name__)
    # The default timeout is too short for 5,000 keys on a busy machine.
    url = f"{URL}?socket_timeout=120"
    cache = FlaskCache(app, config={"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": url})
    calls: list[int] = []

    @cache.memoize(60)
    def double(number: int) -> int:
        calls.append(number)
        return number * 2

    with app.app_context():
        assert cache.set("a", [1], timeout=60) and cache.get("a") == [1] and cache.has("a")
        assert not cache.add("a", 2) and cache.set_many({"x": 1, "y": 2}) and cache.get_many("x", "y") == [1, 2]
        assert double(2) == double(2) == 4 and calls == [2]
        cache.delete_memoized(double, 2)
        assert double(2) == 4 and calls == [2, 2]
        assert cache.delete("a") and cache.delete_many("x", "y")
        assert redis.Redis.from_url(url).mset({f"flask_cache_many:{number}": number for number in range(5_000)})
        assert cache.has("many:4999") and cache.clear() and not cache.has("many:4999")


async def check_aiocache() -> None:
    """Values, conditional writes and counters."""
    async with aiocache.RedisCache(endpoint=HOST, port=int(PORT), namespace="aio") as cache:
        assert await cache.set("a", 1, ttl=60) and await cache.get("a") == 1 and await cache.exists("a")
        assert await cache.increment("a", 2) == 3 and await cache.expire("a", 30)
        try:
            await cache.add("a", 2)
        except ValueError:
            pass
        else:
            raise AssertionError("a present key was added")
        assert await cache.multi_set([("x", 1), ("y", "2")], ttl=60)
        assert await cache.multi_get(["x", "y", "z"]) == [1, "2", None]
        async with aiocache.lock.RedLock(cache, "job", lease=60):
            assert await cache.exists("job-lock")
        assert not await cache.exists("job-lock")
        assert await cache.delete("a") == 1 and await cache.clear()


async def check_cashews() -> None:
    """Values, patterns and the results of a function."""
    cache, calls = Cache(), []
    cache.setup(URL)

    @cache(ttl="1m", key="double:{number}")
    async def double(number: int) -> int:
        calls.append(number)
        return number * 2

    assert await double(2) == await double(2) == 4 and calls == [2]
    assert await cache.set("a", 1, expire=60) and await cache.get("a") == 1
    assert not await cache.set("a", 2, exist=False) and await cache.exists("a")
    await cache.set_many({"x:1": 1, "x:2": 2}, expire=60)
    assert await cache.get_many("x:1", "x:2", "x:3") == (1, 2, None)
    assert dict([pair async for pair in cache.get_match("x:*")]) == {"x:1": 1, "x:2": 2}
    await cache.delete_match("x:*")
    assert await cache.get("x:1") is None and await cache.delete("a")
    assert [await cache.incr("hits", expire=60) for _ in range(2)] == [1, 2]
    async with cache.lock("job", expire=60):
        assert await cache.is_locked("job")
    assert not await cache.is_locked("job")
    await cache.clear()
    await cache.close()


check_django_redis()
check_flask()
asyncio.run(check_aiocache())
asyncio.run(check_cashews())
print("ok")
