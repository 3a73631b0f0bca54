"""Counters, rate limits and locks with concurrent callers. Arguments: the addresses of the nodes."""

import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import limits
import redis
from django.conf import settings
from django_redis.cache import RedisCache

URLS = [f"redis://{address}" for address in sys.argv[1:]]
settings.configure()


def in_four_threads(work: Callable[[str], int]) -> int:
    """The sum of the results of four callers, which use all nodes."""
    with ThreadPoolExecutor(4) as pool:
        return sum(pool.map(work, (URLS * 4)[:4]))


def increment(url: str) -> int:
    """Returns the sum of the counter's values that this caller got."""
    cache = RedisCache(url, {})
    cache.add("counter", 0)
    return sum(cache.incr("counter") for _ in range(100))


def hit(url: str) -> int:
    """Returns how many requests were admitted."""
    limiter = limits.strategies.FixedWindowRateLimiter(limits.storage.storage_from_string(url))
    return sum(limiter.hit(limits.parse("50/hour"), "user") for _ in range(25))


def hold_lock(url: str) -> int:
    """Returns the sum of the numbers of holders that this caller saw."""
    client, holders = redis.Redis.from_url(url), 0
    for _ in range(10):
        with client.lock("lock", timeout=60, sleep=0.01) as lock:
            holders += client.incr("holders")
            assert lock.extend(10) and lock.reacquire()
            client.decr("holders")
    return holders


assert in_four_threads(increment) == sum(range(1, 401))
assert in_four_threads(hit) == 50
assert in_four_threads(hold_lock) == 40
print("ok")
