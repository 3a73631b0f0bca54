"""TLS, tokens, outages and restarts."""

import itertools
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import trustme

from cluster import TIMEOUT, Cluster, connect, wait_until
from groupcache import Client, NotAllowedError, Tls, UnavailableError

TOKEN = "reader-0123456789abcdef"
# A node that starts waits this long for the leases of its predecessor.
QUICK_START = "invalidation: { stalenessBoundSeconds: 2 }\n"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Not the one that the other tests share."""
    with Cluster(tmp_path, 3, QUICK_START) as cluster:
        cluster.wait_until_caching()
        yield cluster


def test_wrong_settings_fail_at_once(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="port"):
        Client("127.0.0.1:port")
    with pytest.raises(ValueError, match="cannot read token file"):
        Client("127.0.0.1:1", token_file=tmp_path / "missing")
    with pytest.raises(ValueError, match="CA certificate"):
        Client("127.0.0.1:1", tls=Tls(ca_file=__file__))


def test_tls_and_tokens(tmp_path: Path) -> None:
    authority = trustme.CA()
    certificate = authority.issue_cert("cache.test")
    (tmp_path / "ca.pem").write_bytes(authority.cert_pem.bytes())
    (tmp_path / "tls.crt").write_bytes(certificate.cert_chain_pems[0].bytes())
    (tmp_path / "tls.key").write_bytes(certificate.private_key_pem.bytes())
    (tmp_path / "reader").write_text(TOKEN)
    access = QUICK_START + "access: { secretName: tokens, tokens: [{ name: reader, verbs: [Get] }] }"
    tls = Tls(tmp_path / "ca.pem", "cache.test")
    with Cluster(tmp_path, 1, access, f"--data-tls-dir={tmp_path}", f"--token-dir={tmp_path}") as cluster:
        wait_until(cluster.nodes[0].is_ready)
        from_file = Client(cluster.address, tls=tls, token_file=tmp_path / "reader")
        for cache in from_file, Client(cluster.address, tls=tls, token=TOKEN):
            with cache:
                cache.ready(TIMEOUT)
                assert cache.group("users").get("k") is None
                with pytest.raises(NotAllowedError):
                    cache.group("users").remove("k")

        def names_the_certificate() -> bool:
            with Client(cluster.address, tls=Tls(tls.ca_file)) as cache, pytest.raises(UnavailableError) as raised:
                cache.ready(0.5)
            return "certificate" in str(raised.value)

        wait_until(names_the_certificate)


def test_an_invalid_variable_is_named_but_not_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GROUPCACHE_TOKEN", "secret with spaces")
    with pytest.raises(ValueError, match="GROUPCACHE_TOKEN") as raised:
        Client("127.0.0.1:1")
    assert "secret" not in str(raised.value)
    Client("127.0.0.1:1", token=TOKEN)


def test_the_variable_is_the_default_token(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "app").write_text(TOKEN)
    access = QUICK_START + "access: { secretName: tokens, tokens: [{ name: app, verbs: [Get, Set] }] }"
    with Cluster(tmp_path, 1, access, f"--token-dir={tmp_path}") as cluster:
        wait_until(cluster.nodes[0].is_ready)

        def load(variable: str, **settings: Any) -> str:
            monkeypatch.setenv("GROUPCACHE_TOKEN", variable)
            with Client(cluster.address, read_timeout=TIMEOUT, fallback=True, **settings) as cache:
                cache.ready(TIMEOUT)
                value = cache.cached("users", key="k")(lambda: "value")()
                assert cache.stats().fallbacks == 0
                return value

        assert load(f" {TOKEN}\n") == "value"
        assert load("wrong", token=TOKEN) == "value"
        assert load("wrong", token_file=tmp_path / "app") == "value"
        for variable in "", "wrong":
            with pytest.raises(NotAllowedError, match="token"):
                load(variable)


def test_the_fallback_serves_an_outage_and_ends_with_it(tmp_path: Path) -> None:
    calls = itertools.count()
    with Cluster(tmp_path, 1, QUICK_START) as cluster, connect(cluster.address) as cache:

        @cache.cached("users", fallback=True)
        def find() -> int:
            return next(calls)

        cluster.nodes[0].kill()
        assert [find(), find()] == [0, 1]
        assert cache.stats().fallbacks == 2
        with pytest.raises(UnavailableError):
            cache.group("users").get_or_load("k", str)
        cluster.nodes[0].start()
        wait_until(lambda: find() == find())


def test_no_call_fails_in_a_rolling_restart(cluster: Cluster, cache: Client) -> None:
    stop = threading.Event()
    rows: dict[int, int] = {}

    @cache.cached("users")
    def find(row: int) -> int:
        return rows.get(row, 0)

    def write() -> None:
        while not stop.wait(0.02):
            row = len(rows)
            assert find(row) == 0
            rows[row] = 1
            find.remove(row)
            assert find(row) == 1

    def read() -> None:
        for row in itertools.count(-1, -1):
            assert find(row) == find(row // 2) == 0
            if stop.wait(0.005):
                return

    with ThreadPoolExecutor() as pool:
        callers = [pool.submit(write), pool.submit(read)]
        try:
            for node in cluster.nodes:
                node.process.terminate()
                node.process.wait()
                node.start()
                cluster.wait_until_caching()
                wait_until(lambda: cache.stats().connections == len(cluster.nodes))
        finally:
            stop.set()
    for caller in callers:
        caller.result()
    assert rows
