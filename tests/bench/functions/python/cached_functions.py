"""The driver of Python: blocking with one caller, and asyncio with several. ../driver.go has the protocol."""

import asyncio
import json
import sys
from typing import Any

import redis
import redis.asyncio
from redis.utils import HIREDIS_AVAILABLE

import groupcache

BATCH_KEYS = 100
TTL_SECONDS = 3600

Records = list[dict[str, Any]]


class Source:
    records = 0
    note_bytes = 0
    loads = 0


def load(number: int) -> Records:
    Source.loads += 1
    return [
        {
            "id": number,
            "name": f"user {number}",
            "email": f"user{number}@example.com",
            "roles": ["reader", "writer"],
            "city": "Lisbon",
            "note": "n" * Source.note_bytes,
        }
        for _ in range(Source.records)
    ]


async def load_async(number: int) -> Records:
    return load(number)


def verify(number: int, found: Records) -> None:
    if len(found) != Source.records or found[0]["id"] != number or len(found[0]["note"]) != Source.note_bytes:
        sys.exit(f"wrong value for {number}")


class WithNodes:
    def __init__(self, group: str, address: str) -> None:
        client = groupcache.Client(address, strict=True)
        self.get = client.cached(group)(load)
        self.get_async = client.cached(group)(load_async)
        self.remove = self.get.remove
        self.remove_async = self.get_async.remove
        self.group = client.group(group, groupcache.Json(Records))

    def batch(self, ids: list[int]) -> list[Records]:
        keys = [str(number) for number in ids]
        values = self.group.get_or_load_many(keys, lambda missing: {key: load(int(key)) for key in missing})
        return [values[key] for key in keys]


class WithRedis:
    def __init__(self, address: str) -> None:
        assert HIREDIS_AVAILABLE, "install hiredis"
        self.blocking: Any = redis.Redis.from_url(f"redis://{address}")
        self.awaited: Any = redis.asyncio.Redis.from_url(f"redis://{address}")

    def decode_or_load(self, number: int, text: bytes | None) -> Any:
        if text is not None:
            return json.loads(text)
        records = load(number)
        self.blocking.set(f"find:{number}", json.dumps(records), ex=TTL_SECONDS)
        return records

    def get(self, number: int) -> Any:
        return self.decode_or_load(number, self.blocking.get(f"find:{number}"))

    def batch(self, ids: list[int]) -> list[Records]:
        return list(map(self.decode_or_load, ids, self.blocking.mget([f"find:{number}" for number in ids])))

    def remove(self, number: int) -> None:
        self.blocking.delete(f"find:{number}")

    async def get_async(self, number: int) -> Any:
        if (text := await self.awaited.get(f"find:{number}")) is not None:
            return json.loads(text)
        records = await load_async(number)
        await self.awaited.set(f"find:{number}", json.dumps(records), ex=TTL_SECONDS)
        return records

    async def remove_async(self, number: int) -> None:
        await self.awaited.delete(f"find:{number}")


def run_blocking(cached: WithNodes | WithRedis, call: str, ids: list[int]) -> None:
    if call == "batch":
        for first in range(0, len(ids), BATCH_KEYS):
            batch = ids[first : first + BATCH_KEYS]
            for number, found in zip(batch, cached.batch(batch), strict=True):
                verify(number, found)
        return
    for number in ids:
        if call == "remove":
            cached.remove(number)
        else:
            verify(number, cached.get(number))


async def run_concurrently(cached: WithNodes | WithRedis, call: str, callers: int, ids: list[int]) -> None:
    async def caller(first: int) -> None:
        for number in ids[first::callers]:
            if call == "remove":
                await cached.remove_async(number)
            else:
                verify(number, await cached.get_async(number))

    await asyncio.gather(*map(caller, range(callers)))


def main(cache: str, address: str) -> None:
    cached = WithRedis(address) if cache == "redis" else WithNodes(cache, address)
    loop = asyncio.new_event_loop()
    for line in sys.stdin:
        call, *numbers = line.split()
        callers, Source.records, Source.note_bytes, *ids = map(int, numbers)
        Source.loads = 0
        print("ready", flush=True)
        sys.stdin.readline()
        if callers == 1:
            run_blocking(cached, call, ids)
        else:
            loop.run_until_complete(run_concurrently(cached, call, callers, ids))
        print(Source.loads, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
