"""Turns lines on its standard input into calls, for the scenarios that all clients share (e2e/drivers/README.md)."""

import asyncio
import itertools
import os
import sys
import time
from contextlib import suppress
from dataclasses import dataclass
from datetime import date

from groupcache import BatchError, Client, Loaded, Text, UnavailableError

CALL_TIMEOUT = 20
CONNECT_TIMEOUT = 5
MAX_LINE_BYTES = 64 << 20


class Number(Text):
    def decode(self, data: bytes, /) -> str:
        return str(int(data))


@dataclass
class User:
    """Each process has its own order for the set, and so for the dict."""

    name: str
    joined: date
    teams: set[str]
    roles: dict[str, str]


def say(*words: str) -> None:
    print(" ".join(words), flush=True)


def result_of(value: str | None) -> str:
    return "missing" if value is None else f"={value}"


def parse_result(key: str, word: str) -> Loaded[str] | Exception | None:
    if word == "failed":
        return RuntimeError("the source failed")
    return None if word == "missing" else Loaded(word.removeprefix("="), tags=[f"tag-{key}"])


class Driver:
    def __init__(self, client: Client, group: str) -> None:
        self._client = client
        self._name = group
        self._group = client.async_group(group, Text())
        self._commands: dict[str, asyncio.Task[None]] = {}
        self._getters: dict[str, asyncio.Future[list[str]]] = {}
        self._load_ids = itertools.count(1)

        @client.cached(group)
        async def find_user(key: str) -> User:
            [word] = await self._ask_source([key])
            if word == "failed":
                raise RuntimeError("the source failed")
            teams = {"billing", "platform", "search", "support"}
            roles = {team: "owner" if team == "search" else "member" for team in teams}
            return User(word.removeprefix("="), date(2020, 2, 29), teams, roles)

        self._find_user = find_user

    def dispatch(self, line: str) -> None:
        match line.split(" "):
            case [number, "cancel"]:
                if task := self._commands.get(number):
                    task.cancel()
            case [number, "loaded", *results]:
                getter = self._getters.pop(number, None)
                if getter is not None and not getter.done():
                    getter.set_result(results)
            case [number, *command]:
                self._commands[number] = asyncio.create_task(self._answer(number, command))

    async def _answer(self, number: str, command: list[str]) -> None:
        try:
            say(number, "ok", *await self._call(command))
        except Exception as error:
            say(number, "error", str(error).replace("\n", " "))
        finally:
            del self._commands[number]

    async def _call(self, command: list[str]) -> list[str]:
        group = self._group
        match command:
            case ["get", key]:
                return [result_of(await group.get_or_load(key, self._load_one))]
            case ["get-within", key, millis]:
                return [result_of(await group.with_timeout(int(millis) / 1000).get_or_load(key, self._load_one))]
            case ["get-or-fallback", key]:
                return [result_of(await group.with_fallback().get_or_load(key, self._load_one))]
            case ["get-number", key]:
                numbers = self._client.async_group(self._name, Number())
                return [result_of(await numbers.get_or_load(key, self._load_one))]
            case ["get-many", *keys]:
                return await self._get_many(keys)
            case ["get-user", key]:
                return [result_of((await self._find_user(key)).name)]
            case ["read", key]:
                return [result_of(await group.get(key))]
            case ["add", key, amount]:
                return [str(await group.add(key, int(amount)))]
            case ["hits"]:
                return [str(self._client.stats().groups[self._name].near_hits)]
            case ["set", key, value]:
                await group.set(key, value, tags=[f"tag-{key}"])
            case ["put", key, value, millis]:
                await group.set(key, value, ttl=int(millis) / 1000 or None)
            case ["remove", key]:
                await group.remove(key)
            case ["remove-canceled", key]:
                await self._remove_canceled(key)
            case ["remove-user", key]:
                await self._find_user.remove(key)
            case ["remove-tag", tag]:
                await group.remove_tags(tag)
            case ["remove-prefix", prefix]:
                await group.remove_prefixes(prefix)
            case ["flush"]:
                await group.flush()
            case _:
                raise ValueError(f"unknown command {command}")
        return []

    async def _remove_canceled(self, key: str) -> None:
        task = asyncio.current_task()
        assert task is not None
        task.cancel()
        with suppress(asyncio.CancelledError):
            await self._group.remove(key)

    async def _get_many(self, keys: list[str]) -> list[str]:
        try:
            values = await self._group.get_or_load_many(keys, self._load_many)
        except BatchError as error:
            return ["failed" if key in error.errors else result_of(error.values.get(key)) for key in keys]
        return [result_of(values.get(key)) for key in keys]

    async def _load_one(self, key: str) -> Loaded[str] | None:
        [word] = await self._ask_source([key])
        if word.startswith("@"):
            [word] = await self._call(["get", word[1:]])
        result = parse_result(key, word)
        if isinstance(result, Exception):
            raise result
        return result

    async def _load_many(self, keys: list[str]) -> dict[str, Loaded[str] | Exception | None]:
        words = await self._ask_source(keys)
        return {key: parse_result(key, word) for key, word in zip(keys, words, strict=True)}

    async def _ask_source(self, keys: list[str]) -> list[str]:
        number = str(next(self._load_ids))
        answer = self._getters[number] = asyncio.Future[list[str]]()
        say("load", number, *keys)
        return await answer


async def serve(driver: Driver) -> None:
    lines = asyncio.StreamReader(limit=MAX_LINE_BYTES)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    say("ready")
    async for line in lines:
        driver.dispatch(line.decode().removesuffix("\n"))


def main(addresses: str, group: str, near_bytes: str) -> None:
    write_timeout = int(os.environ.get("WRITE_TIMEOUT_MS", CALL_TIMEOUT * 1000)) / 1000
    client = Client(addresses, near_cache_bytes=int(near_bytes), read_timeout=CALL_TIMEOUT, write_timeout=write_timeout)
    deadline = time.monotonic() + CONNECT_TIMEOUT
    with suppress(UnavailableError):
        client.ready(CONNECT_TIMEOUT)
    while client.stats().connections <= addresses.count(",") and time.monotonic() < deadline:
        time.sleep(0.01)
    with client:
        asyncio.run(serve(Driver(client, group)))


if __name__ == "__main__":
    main(*sys.argv[1:])
