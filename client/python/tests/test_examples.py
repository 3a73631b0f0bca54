"""Runs the examples, under real servers."""

import json
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from subprocess import Popen

from cluster import TIMEOUT, Cluster, free_port, wait_until
from conftest import EXAMPLES, Python
from groupcache import Client

GUNICORN_HOOKS = """
import os
import signal

# A new worker has the master's signal handlers at first, and would lose a SIGTERM that arrives then.
os.register_at_fork(
    before=lambda: signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM]),
    after_in_parent=lambda: signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM]),
)


def post_worker_init(worker):
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])


# The master uses the cache too, so every worker inherits its connections and a copy.
def pre_fork(server, worker):
    from django.db import connections
    from django_site.models import find_profile

    find_profile(1)
    connections.close_all()
"""


def request(port: int, method: str, body: object = None) -> object:
    """Returns the JSON of a 200, and otherwise the status."""
    with closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)) as connection:
        connection.request(method, "/users/1", json.dumps(body) if body else None, {"Content-Type": "application/json"})
        response = connection.getresponse()
        return json.load(response) if response.status == 200 else response.status


def check_server(server: Popen[str], port: int) -> None:
    def is_listening() -> bool:
        assert server.poll() is None
        with suppress(ConnectionError), socket.create_connection(("127.0.0.1", port)):
            return True
        return False

    wait_until(is_listening)
    assert request(port, "GET") == 404
    with ThreadPoolExecutor(4) as pool:
        for version in range(10):
            user = {"name": f"version {version}"}
            assert request(port, "PUT", user) == 204
            assert list(pool.map(request, [port] * 12, ["GET"] * 12)) == [user] * 12
    server.terminate()
    assert server.wait(TIMEOUT) == 0


def test_hello(python: Python, cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "hello.py").write_text((EXAMPLES / "hello.py").read_text().replace("127.0.0.1:8080", cluster.address))
    hello = python("hello.py")
    assert hello.communicate()[0] == "{'name': 'user 42'}\n"
    assert hello.returncode == 0


def test_fastapi_under_uvicorn(python: Python, cache: Client) -> None:
    port = free_port()
    flags = [f"--port={port}", "--workers=2", "--no-access-log", f"--timeout-worker-healthcheck={TIMEOUT}"]
    check_server(python("-m", "uvicorn", "fastapi_app:app", *flags), port)
    assert cache.group("users").get("fastapi_app.find_user(1)") == {"name": "version 9"}


def test_django_under_gunicorn_with_recycled_workers(python: Python, cache: Client, tmp_path: Path) -> None:
    assert python("-m", "django", "migrate", "--run-syncdb", "--settings=django_site.settings").wait() == 0
    (tmp_path / "gunicorn.conf.py").write_text(GUNICORN_HOOKS)
    port = free_port()
    flags = [f"--bind=127.0.0.1:{port}", "--preload", "--workers=3", "--max-requests=20", "--no-control-socket"]
    check_server(python("-m", "gunicorn", "django_site.wsgi", *flags), port)
    assert cache.group("users").get("django_site.models.find_profile(1)") == {"name": "version 9"}


def test_stubs_of_the_protos_can_be_imported_beside_the_package(python: Python) -> None:
    protos = EXAMPLES.parents[1] / "proto/proto"
    assert python("-m", "grpc_tools.protoc", f"-I{protos}", "--python_out=.", "groupcache/v1/cache.proto").wait() == 0
    program = "from groupcache.v1.cache_pb2 import GetRequest; from groupcache import Client"
    assert python("-c", program).wait() == 0
