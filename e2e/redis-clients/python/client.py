"""Uses a Redis client as a Python application does: connects, pipelines, and handles errors."""

import sys

import redis


def check(protocol: int, host: str, port: int) -> None:
    """Runs the checks that all clients share, with one protocol version."""
    client = redis.Redis(host=host, port=port, protocol=protocol)
    assert client.ping()
    assert client.get("names:a") == b"a", client.get("names:a")
    assert client.get("names:none") is None
    assert client.mget(["names:b", "names:none"]) == [b"b", None]
    assert client.set("names:python", b"\x00\r\n\xff", ex=60)
    assert client.get("names:python") == b"\x00\r\n\xff"
    assert 0 < client.ttl("names:python") <= 60
    assert client.delete("names:python") == 1
    assert client.get("names:python") == b"python"
    pipeline = client.pipeline(transaction=False)
    for number in range(100):
        pipeline.get(f"names:{number}")
    assert pipeline.execute() == [str(number).encode() for number in range(100)]
    for failing in (lambda: client.get("names:fail"), lambda: client.incr("names:a")):
        try:
            failing()
        except redis.ResponseError:
            continue
        raise AssertionError("an error was treated as a reply")
    client.close()


if __name__ == "__main__":
    host, port = sys.argv[1].split(":")
    for version in (2, 3):
        check(version, host, int(port))
    print("ok")
