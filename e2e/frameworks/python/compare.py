"""Sends the same random commands to the cache and to redis-server, and compares the replies.

Arguments: the addresses of both, and a seed.
"""

import random
import sys
import time

import redis

KEYS = ["a", "b", "c"]
WORDS = ["", "0", "1", "-7", "2.5", "9223372036854775807", "text", "EX", " 1", "\r\n"]
TTL_OPTIONS = [["EX", "100"], ["PX", "100000"], ["KEEPTTL"], ["EX", "0"], ["EX", "x"], ["PX"]]
# In milliseconds. The cache would shorten a time that is more than ten years away.
NEXT_YEAR = str((int(time.time()) + 365 * 86_400) * 1_000)


def command(choose: random.Random) -> list[str]:
    """A command about one or a few keys. Some are invalid."""
    key, word = choose.choice(KEYS), choose.choice(WORDS)
    options = [option for option in ("NX", "XX", "GET") if choose.random() < 0.2]
    ttl = choose.choice(TTL_OPTIONS) if choose.random() < 0.3 else []
    return choose.choice(
        [
            ["GET", key],
            ["SET", key, word, *options, *ttl],
            ["SET", key, word, *ttl, *options],
            ["SETEX", key, "100", word],
            ["SETNX", key, word],
            ["GETSET", key, word],
            ["GETDEL", key],
            ["GETEX", key, *choose.choice([[], ["PERSIST"], ["EX", "100"]])],
            ["MGET", *choose.choices(KEYS, k=3)],
            ["MSET", *choose.choices(KEYS, k=choose.choice([2, 4, 3]))],
            ["DEL", *choose.sample(KEYS, choose.choice([1, 2]))],
            ["EXISTS", *choose.choices(KEYS, k=3)],
            [choose.choice(["INCR", "DECR", "STRLEN", "TYPE", "TTL", "PERSIST", "TOUCH"]), key],
            [choose.choice(["INCRBY", "DECRBY", "APPEND"]), key, word],
            ["GETRANGE", key, str(choose.randint(-6, 6)), str(choose.randint(-6, 6))],
            ["INCRBYFLOAT", "sum", choose.choice(["0.5", "-7", "2.5", "1e3", "x"])],
            [
                "EXPIRE",
                key,
                choose.choice([str(choose.randint(200, 1_000_000)), "0", "x"]),
                *choose.choice([[], ["NX"], ["XX"], ["GT"], ["LT"], ["XX", "LT"], ["NX", "GT"]]),
            ],
            ["PEXPIREAT", key, choose.choice(["1", NEXT_YEAR])],
            ["FLUSHDB"] if choose.random() < 0.1 else ["DBSIZE"],
            ["GET"],
            ["SET", key, word, "NOOPTION"],
        ]
    )


def replies(client: redis.Redis, commands: list[list[str]]) -> list[object]:
    """The replies to commands that are sent together, with errors as text."""
    pipeline = client.pipeline(transaction=False)
    for words in commands:
        pipeline.execute_command(*words)
    answers = pipeline.execute(raise_on_error=False)
    return [f"error: {answer}" if isinstance(answer, redis.ResponseError) else answer for answer in answers]


def is_same(words: list[str], ours: object, theirs: object) -> bool:
    """True for equal replies, and for times and sums that differ only by their rounding."""
    if words[0] == "TTL" and isinstance(ours, int) and isinstance(theirs, int):
        return abs(ours - theirs) <= 1
    return ours == theirs


def main(cache: str, server: str, seed: int) -> None:
    """Compares ten thousand replies."""
    choose = random.Random(seed)
    clients = [redis.Redis.from_url(f"redis://{address}") for address in (cache, server)]
    for client in clients:
        client.response_callbacks.clear()
        client.flushdb()
    for _ in range(1_000):
        commands = [command(choose) for _ in range(choose.randint(1, 20))]
        answers = zip(commands, *(replies(client, commands) for client in clients), strict=True)
        for number, (words, ours, theirs) in enumerate(answers):
            assert is_same(words, ours, theirs), (
                f"seed {seed}: {words}, command {number} of {commands}: {ours!r}, redis-server: {theirs!r}"
            )
    print("ok")


main(sys.argv[1], sys.argv[2], int(sys.argv[3]))
