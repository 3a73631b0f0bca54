"""Django's own cache backend for Redis, and sessions in it: every call of the documented API."""

import sys

import django
from django.conf import settings

settings.configure(
    CACHES={
        "default": {
            "BACKEND": "django.core.cache.backends.redis.RedisCache",
            "LOCATION": f"redis://{sys.argv[1]}",
        }
    },
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
    SECRET_KEY="only for this test",
)
django.setup()

from django.contrib.sessions.backends.cache import SessionStore  # noqa: E402
from django.core.cache import cache  # noqa: E402


def check_cache() -> None:
    """Values, conditional writes, counters, TTLs and multi-key calls."""
    cache.set("a", {"b": [1, 2]}, timeout=30)
    assert cache.get("a") == {"b": [1, 2]}
    assert not cache.add("a", 1) and cache.add("new", 1)
    assert cache.get_or_set("computed", lambda: 7) == 7
    assert cache.incr("new", 5) == 6 and cache.decr("new") == 5
    try:
        cache.incr("missing")
    except ValueError:
        pass
    else:
        raise AssertionError("a missing key was counted")
    assert cache.touch("new", 100) and not cache.touch("missing", 100)
    cache.set_many({"x": 1, "y": 2}, timeout=60)
    assert cache.get_many(["x", "y", "missing"]) == {"x": 1, "y": 2}
    cache.set("gone", 1, timeout=0)
    assert "gone" not in cache and "x" in cache
    assert cache.delete("x") and not cache.delete("x")
    cache.delete_many(["y", "a"])
    assert cache.get("a", "default") == "default"
    cache.set("versioned", 1, version=1)
    cache.incr_version("versioned")
    assert cache.get("versioned", version=2) == 1


def check_sessions() -> None:
    """A login: the session gets a new key, is read by another process, and ends."""
    session = SessionStore()
    session["user"] = 5
    session.save()
    first = session.session_key
    session.cycle_key()
    assert SessionStore(first).get("user") is None
    assert SessionStore(session.session_key)["user"] == 5
    SessionStore(session.session_key).flush()
    assert SessionStore(session.session_key).get("user") is None


check_cache()
check_sessions()
cache.clear()
assert cache.get("computed") is None
print("ok")
