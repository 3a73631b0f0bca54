// Rate limiters and locks with concurrent callers. Arguments: the addresses of the nodes.

import assert from "node:assert";
import Redis from "ioredis";
import { RedisStore } from "rate-limit-redis";
import { RateLimiterRedis } from "rate-limiter-flexible";
import Redlock from "redlock";

const clients = process.argv.slice(2).map((address) => new Redis(`redis://${address}`));

// Starts `times` calls at each node at once, and returns their results in ascending order.
async function atAllNodes(times, prepare) {
  const calls = await Promise.all(clients.map(prepare));
  const results = await Promise.all(calls.flatMap((call) => Array.from({ length: times }, call)));
  return results.sort((left, right) => left - right);
}
const oneTo = (last) => Array.from({ length: last }, (_, index) => index + 1);

const admitted = await atAllNodes(30, (storeClient) => {
  const limiter = new RateLimiterRedis({ storeClient, points: 20, duration: 600 });
  return () =>
    limiter.consume("user").then(
      (result) => result.consumedPoints,
      (refusal) => (refusal instanceof Error ? assert.fail(refusal) : 0),
    );
});
assert.deepStrictEqual(admitted.filter(Boolean), oneTo(20));

const hits = await atAllNodes(30, async (client) => {
  const store = new RedisStore({ sendCommand: (...words) => client.call(...words) });
  await store.init({ windowMs: 600_000 });
  return async () => (await store.increment("user")).totalHits;
});
assert.deepStrictEqual(hits, oneTo(30 * clients.length));

let holders = 0;
await atAllNodes(4, (client) => {
  const redlock = new Redlock([client], { retryCount: -1, retryDelay: 20, retryJitter: 10 });
  return async () => {
    const lock = await redlock.lock("job", 60_000);
    assert.strictEqual(++holders, 1);
    await lock.extend(60_000);
    holders--;
    await lock.unlock();
  };
});

await Promise.all(clients.map((client) => client.quit()));
console.log("ok");
