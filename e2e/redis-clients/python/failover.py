"""Increments the key on each line of the input with the settings of docs/redis.md, and prints the result."""

import sys

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

host, port = sys.argv[1].split(":")
client = redis.Redis(host=host, port=int(port), socket_timeout=10, retry=Retry(NoBackoff(), 0))
for line in sys.stdin:
    try:
        print(client.incr(line.strip()), flush=True)
    except redis.RedisError as error:
        print(f"error: {error}", flush=True)
