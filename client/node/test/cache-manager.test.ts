// The interface of cache-manager: its results beside those of the real one, and the promises of `wrap`.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import type { Cache } from "cache-manager";
import type { CacheManagerOptions, ClientOptions } from "groupcache-client";

import { Application } from "./application-process.js";
import { API_VERSIONS, realCacheManager } from "./cache-managers.js";
import { hasSourceVersion, isRemoval, Proxy, withFields } from "./proxy.js";
import { connect, scratchFolder } from "./ring.js";
import { ring } from "./shared-ring.js";
import { HeldLoad, mustNotRun, times, waitUntil } from "./waiting.js";

type Calls = Omit<Cache, "on" | "off" | "stores" | "cacheId" | "wrap"> & {
  wrap<T>(key: string, load: () => T, ttl?: number | ((value: T) => number)): Promise<T>;
};

class Product {
  since = new Date(0);
  image = Buffer.from("image");
  price = { toJSON: () => "1.50" };
  missing = undefined;
  list = [undefined, NaN, { type: "Buffer", data: [1] }];
}

function open(address: string | string[], options: CacheManagerOptions = {}, clientOptions: ClientOptions = {}) {
  const connected = connect(address, clientOptions);
  return { ...connected, cache: connected.client.cacheManager("files", { namespace: randomUUID(), ...options }) };
}

async function resultsOf(cache: Calls): Promise<unknown[]> {
  const results: unknown[] = [await cache.get("missing"), await cache.ttl("missing")];
  for (const value of [new Product(), Buffer.from("bytes"), "", 0, false, null, undefined]) {
    results.push((await cache.set("set", value)) === value, await cache.get("set"));
    results.push((await cache.wrap("wrap", () => value)) === value, await cache.wrap("wrap", () => "loaded again"));
    results.push(await cache.wrap("wrap", mustNotRun), await cache.get("wrap"), await cache.del("wrap"));
  }
  const long = "/search?q=" + "é".repeat(2000);
  const keys = [`${long}a`, `${long}b`, "ü /?#%"];
  await cache.mset(keys.map((key, value) => ({ key, value })));
  results.push(await cache.mget(keys), await cache.mdel(keys.slice(1)), await cache.mget(keys));
  results.push(await cache.clear(), await cache.mget(keys));
  const start = Date.now();
  const writes: ((key: string) => Promise<unknown>)[] = [
    (key) => cache.set(key, 1),
    (key) => cache.mset([{ key, value: 1 }]),
    (key) => cache.wrap(key, () => 1),
    (key) => cache.wrap(key, () => 1, {} as never),
  ];
  for (const ttl of [7_200_000, 0, -1000, null, undefined] as number[]) {
    writes.push(
      (key) => cache.set(key, "old").then(() => cache.set(key, 1, ttl)),
      (key) => cache.mset([{ key, value: 1, ttl }]),
      (key) => cache.wrap(key, () => 1, ttl),
      (key) => cache.wrap(key, () => 1, { ttl } as never),
      (key) =>
        cache.wrap(
          key,
          () => ttl ?? 1,
          (result) => (result === 1 ? ttl : result),
        ),
    );
  }
  for (const [index, write] of writes.entries()) {
    const key = `ttl ${index}`;
    await write(key);
    const value = await cache.get(key);
    const expires = await cache.ttl(key);
    results.push({ key, value, hours: expires && Math.round((expires - start) / 3_600_000) });
  }
  return [...results, await cache.disconnect()];
}

for (const apiVersion of API_VERSIONS) {
  test(`calls have the results of cache-manager ${apiVersion}`, async () => {
    const { cache, warnings } = open(ring.address(0), { ttl: 3_600_000, apiVersion });
    assert.deepEqual(await resultsOf(cache), await resultsOf(realCacheManager(apiVersion, 3_600_000)));
    assert.deepEqual(warnings, []);
  });
}

/** Returns a subfolder of an application that has this version of cache-manager. */
function installed(version: string): string {
  const folder = scratchFolder();
  mkdirSync(join(folder, "node_modules/cache-manager"), { recursive: true });
  writeFileSync(join(folder, "node_modules/cache-manager/package.json"), JSON.stringify({ version }));
  return join(folder, "dist");
}

test("the installed version of cache-manager is followed, and an unknown one is refused at the start", async (t) => {
  const { argv } = process;
  t.after(() => (process.argv = argv));
  const cwd = t.mock.method(process, "cwd");
  function start(ofScript: string, workingDirectory: string, options: CacheManagerOptions = {}) {
    process.argv = ["node", join(ofScript, "main")];
    cwd.mock.mockImplementation(() => workingDirectory);
    return open(ring.address(0), options).cache;
  }
  async function missAndZeroTtl(cache: Calls): Promise<unknown[]> {
    await cache.set("zero", "kept", 0);
    return [await cache.get("missing"), await cache.get("zero")];
  }
  const none = scratchFolder();
  assert.deepEqual(await missAndZeroTtl(start(installed("6.4.3"), none)), [null, "kept"]);
  assert.deepEqual(await missAndZeroTtl(start(none, installed("7.2.9"))), [undefined, "kept"]);
  assert.deepEqual(await missAndZeroTtl(start(installed("8.0.1"), installed("8.0.0"))), [undefined, undefined]);
  assert.deepEqual(await missAndZeroTtl(start(installed("5.7.6"), none, { apiVersion: 7 })), [undefined, "kept"]);
  assert.throws(() => start(installed("5.7.6"), none), /not that of 5; install/);
  assert.throws(() => start(installed("10.0.0"), none), /not that of 10; install/);
  assert.throws(() => start(none, none), /cannot find.*apiVersion/);
  assert.throws(() => start(installed("7.2.9"), installed("8.0.1")), /both.*apiVersion/);
});

test("a TTL reaches the nodes, also from a string, and 0 leaves that of the group", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { cache, client } = open(proxy.address, { ttl: "60000" as never });
  await cache.set("default", 1);
  await cache.set("endless", 1, 0);
  await cache.set("expired", 1, -1);
  const raw = await cache.wrap("raw", () => 1, { ttl: 90_000, raw: true });
  assert.deepEqual(await cache.wrap("raw", mustNotRun, { raw: true }), { value: 1, expires: raw.expires });
  await open(proxy.address, { ttl: 0 }).cache.set("endless", 1);
  assert.deepEqual(proxy.ttls(), [60_000, undefined, 0, 90_000, undefined]);
  assert.throws(() => client.cacheManager("files", { ttl: "1h" as never }), TypeError);
});

test("a TTL that the group cuts causes a warning, and ttl() says when the value really expires", async () => {
  const { client, warnings } = connect(ring.addresses);
  const cache = client.cacheManager("tolerant", { namespace: randomUUID() });
  const start = Date.now();
  await times(20, (index) => cache.set(`fits ${index}`, 1, 30_000 * (index + 1)));
  await cache.set("none", 1);
  assert.deepEqual(warnings, []);
  await cache.set("day", 1, 86_400_000);
  assert.match(String(warnings), /^set in the group tolerant: .* 86400 s is kept for only \d{3} s.*ttlSeconds/);
  for (const key of ["day", "none"]) {
    const expires = (await cache.ttl(key)) ?? NaN;
    assert.ok(expires >= start + 539_000 && expires <= Date.now() + 601_000, `${key}: ${expires - start} ms`);
  }
});

test("a TTL is read back when it is longer than the earlier ones, and once a minute", async (t) => {
  let now = performance.now();
  t.mock.method(performance, "now", () => now);
  const proxy = await Proxy.start(t, ring.address(0));
  const { group, warnings } = connect(proxy.address, {}, "tolerant");
  const cached = group.wrap(randomUUID(), (seconds: number) => seconds, { ttlMs: (seconds) => seconds * 1000 });
  async function isReadBack(seconds: number): Promise<boolean> {
    proxy.requests.length = 0;
    await cached(seconds);
    return proxy.requests.some((request) => request.kind === "getIfCached");
  }
  assert.deepEqual([await isReadBack(100), await isReadBack(99), await isReadBack(600)], [true, false, true]);
  now += 61_000;
  assert.deepEqual([await isReadBack(98), warnings], [true, []]);
  await cached(700);
  assert.match(String(warnings), /TTL of 700 s/);
});

test("settings that have no effect, and values that cannot be stored, cause warnings", async () => {
  const { cache, warnings } = open(ring.address(0), { refreshThreshold: 1 } as never);
  await cache.wrap("refreshed", () => 1, { refreshThreshold: 1 } as never);
  await cache.set("key", 1n);
  assert.equal(await cache.get("key"), 1n);
  await cache.set("key", mustNotRun);
  assert.equal(await cache.get("key"), undefined);
  assert.match(String(warnings), /cacheManager.*refreshThreshold.*wrap.*refreshThreshold.*not cached/);
});

test("a key that is no string counts as its text, as in Keyv 5.5", async () => {
  const { cache } = open(ring.address(0));
  for (const id of [42, 43n, { toString: () => "44" }, ""]) {
    await cache.set(id as string, "value");
    assert.equal(await cache.get(id.toString()), "value");
    await cache.del(id as string);
    assert.equal(await cache.get(id.toString()), undefined);
  }
});

test("a key without a text of its own is refused, because all such keys would share a value", async () => {
  const { cache } = open(ring.address(0));
  for (const key of [undefined, null, { id: 1 }, [{ id: 1 }], "\ud800"]) {
    await assert.rejects(cache.get(key as string), TypeError);
  }
});

test("clear leaves other namespaces alone", async () => {
  const caches = [open(ring.address(0)).cache, open(ring.address(0)).cache];
  await Promise.all(caches.map((cache) => cache.set("key", "value")));
  await caches[0]?.clear();
  assert.deepEqual(await Promise.all(caches.map((cache) => cache.get("key"))), [undefined, "value"]);
});

test("a set that is not awaited comes before the later calls of its process", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { cache } = open(proxy.address);
  for (const remove of [() => cache.del("key"), () => cache.clear()]) {
    await Promise.all([cache.set("key", "old"), remove()]);
    assert.equal(await cache.get("key"), undefined);
  }
  proxy.requests.length = 0;
  const sets = times(50, (index) => cache.set("key", index));
  assert.deepEqual(await Promise.all([cache.get("key"), cache.wrap("key", mustNotRun)]), [49, 49]);
  await sets;
  assert.equal(proxy.requests.filter(isRemoval).length, 1);
});

test("a removal that is not awaited comes before the later reads of its process", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { cache } = open(proxy.address);
  proxy.handle = async (request) => {
    // Gives a read the time to overtake the removal. No event shows that a read waits, since it sends nothing.
    await sleep(isRemoval(request) ? 50 : 0);
    return proxy.forward(request);
  };
  for (const remove of [() => cache.del("key"), () => cache.mdel(["key"]), () => cache.clear()]) {
    for (const read of [() => cache.get("key"), () => cache.wrap("key", () => undefined)]) {
      // On a busy host, a removal can take longer than reads wait for it.
      await waitUntil(async () => {
        await cache.set("key", "old");
        const start = performance.now();
        const [, value] = await Promise.all([remove(), read()]);
        assert.ok(value === undefined || performance.now() - start > 900, "the read has overtaken the removal");
        return value === undefined;
      });
    }
  }
});

test("a removal that is not awaited does not take the value of a later set", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { cache } = open(proxy.address);
  proxy.handle = async (request) => {
    // Gives both steps of a set the time to overtake the removal. A set that waits sends nothing either.
    await sleep(isRemoval(request) && !hasSourceVersion(request) ? 100 : 0);
    return proxy.forward(request);
  };
  for (const remove of [() => cache.del("key"), () => cache.clear()]) {
    // On a busy host, a removal can take longer than sets wait for it.
    await waitUntil(async () => {
      const start = performance.now();
      await Promise.all([cache.set("key", "old"), remove(), cache.set("key", "new")]);
      const value = await cache.get("key");
      assert.ok(value === "new" || performance.now() - start > 900, "the set has overtaken the removal");
      return value === "new";
    });
  }
});

test("reads go on while a removal hangs", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { cache } = open(proxy.address, {}, { writeTimeoutMs: 3_600_000 });
  const held = new HeldLoad<void>();
  proxy.handle = async (request) => {
    await (isRemoval(request) && held.load());
    return proxy.forward(request);
  };
  const removals = Promise.all([cache.del("key"), cache.clear()]);
  assert.deepEqual([await cache.get("key"), await cache.wrap("key", () => "loaded")], [undefined, "loaded"]);
  held.finish();
  await removals;
});

test("a get at any node finds the value of a set that has returned", async () => {
  const namespace = randomUUID();
  const caches = ring.addresses.map((address) => open(address, { namespace }).cache);
  for (let round = 0; round < 12; round++) {
    await caches[round % 3]?.set(`key ${round}`, round);
    assert.deepEqual(await Promise.all(caches.map((cache) => cache.get(`key ${round}`))), [round, round, round]);
  }
});

test("a set leaves a new entry alone only if it has the same value and expiry", async (t) => {
  const now = Date.now();
  t.mock.method(Date, "now", () => now);
  const proxy = await Proxy.start(t, ring.address(0));
  let ageMs = 0;
  proxy.handle = async (request) => withFields(await proxy.forward(request), { ageMs });
  const { cache } = open(proxy.address);
  async function isReplaced(value: string, ttl: number): Promise<boolean> {
    proxy.requests.length = 0;
    await cache.set("key", value, ttl);
    return proxy.requests.some(isRemoval);
  }
  await cache.set("key", "a", 600_000);
  assert.equal(await isReplaced("a", 600_000), false);
  assert.equal(await isReplaced("b", 600_000), true);
  assert.equal(await isReplaced("b", 700_000), true);
  assert.equal(await isReplaced("b", 0), true);
  assert.equal(await isReplaced("b", 0), false);
  assert.equal(await isReplaced("b", -1), true);
  await cache.set("key", "b", 0);
  ageMs = 1000;
  assert.equal(await isReplaced("b", 0), true);
});

test("a set in a transaction only removes, even if it waits behind another", async () => {
  const transaction = new AsyncLocalStorage<true>();
  const { cache } = open(ring.address(0), {}, { bypass: () => transaction.getStore() === true });
  await Promise.all([cache.set("key", "old"), transaction.run(true, () => cache.set("key", "uncommitted"))]);
  assert.equal(await cache.get("key"), undefined);
});

test("in an outage, get, set and wrap go on without retries, and the old value is removed afterwards", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { cache, group, warnings } = open(proxy.address, {}, { writeTimeoutMs: 3_600_000 });
  await cache.set("key", "old");
  proxy.handle = async () => "cut";
  assert.deepEqual([await cache.get("key"), await cache.set("key", "new")], [undefined, "new"]);
  assert.equal(await cache.wrap("key", () => "loaded"), "loaded");
  assert.match(String(warnings), /set in the group files: a result may not have been cached/);
  proxy.handle = (request) => proxy.forward(request);
  await cache.disconnect();
  assert.deepEqual([group.stats().pendingRemovals, await cache.get("key")], [0, undefined]);
});

test("del fails if the old value may still be served", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = async () => "cut";
  const { cache } = open(proxy.address, {}, { writeTimeoutMs: 1, repeatFailedRemovals: false });
  await assert.rejects(cache.del("key"), { code: "unavailable" });
});

test("in three processes, wrap loads once for 100 callers, and no slow load undoes a del", async (t) => {
  const proxies = await times(3, (index) => Proxy.start(t, ring.address(index)));
  const applications = proxies.map((proxy) => new Application(t, [proxy.address]));
  const at = (index: number) => applications[index % 3] ?? assert.fail();
  const held = new HeldLoad<string>();
  applications.forEach((application) => (application.source = held.load));
  const values = times(100, (index) => at(index).wrap("cold"));
  await waitUntil(() => held.runs > 0 && proxies.every((proxy) => proxy.gets().length > 0));
  held.finish("value");
  assert.deepEqual([await values, held.runs], [Array(100).fill("value"), 1]);

  for (let round = 0; round < 20; round++) {
    const key = `overtaken ${round}`;
    const slow = new HeldLoad<string>();
    applications.forEach((application) => (application.source = () => "new"));
    at(round).source = slow.load;
    const earlier = at(round).wrap(key);
    await slow.started();
    await at(round + 1).del(key);
    slow.finish("old");
    assert.deepEqual([await earlier, await at(round + 2).wrap(key), await at(round).wrap(key)], ["old", "new", "new"]);
  }
});
