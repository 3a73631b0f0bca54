// What existing applications bring along: results of ORMs, transactions, and the habits of other libraries.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";

import { asJson, Client, type ClientOptions } from "groupcache-client";

import { Proxy } from "./proxy.js";
import { connect } from "./ring.js";
import { ring } from "./shared-ring.js";
import { mustNotRun, times, waitUntil } from "./waiting.js";

class Model {
  readonly #row = { id: 1, since: new Date(0) };

  toJSON() {
    return this.#row;
  }
}

test("with asJson, the result of an ORM is cached, and is the same on a miss and on a hit", async () => {
  const { group, warnings } = connect(ring.addresses);
  const findAll = async () => Object.assign([new Model()], { count: 1 });
  await group.getOrLoad("models", findAll);
  assert.match(String(warnings), /not plain data.*asJson/);
  const expected = [{ id: 1, since: "1970-01-01T00:00:00.000Z" }];
  assert.deepEqual(await group.getOrLoad("models", () => asJson(findAll())), expected);
  assert.deepEqual(await group.getOrLoad("models", mustNotRun), expected);
  assert.deepEqual([await asJson(undefined), await asJson(Promise.resolve(null))], [undefined, null]);
  await assert.rejects(asJson(findAll), /a value or a promise/);
});

test("a TTL can be any number from 0 to Infinity, or depend on the result", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { group, warnings } = connect(proxy.address);
  const cached = group.wrap("ttl", (id: number) => id / 2, { ttlMs: (value, id) => value + id });
  await cached(60_001);
  await group.getOrLoad("ttl of the group", () => 1, { ttlMs: Infinity });
  await group.set("ttl of set", 0.1, { ttlMs: (value) => value });
  await group.getOrLoad("no ttl", () => null, { ttlMs: (value) => (value === null ? 0 : 60_000) });
  assert.deepEqual(proxy.ttls(), [90_002, undefined, 1, 0]);
  assert.equal(await group.getOrLoad("no ttl", () => "loaded again"), "loaded again");
  assert.equal(warnings.length, 0);

  assert.equal(await group.getOrLoad("invalid ttl", () => "value", { ttlMs: () => NaN }), "value");
  assert.match(String(warnings), /not cached: ttlMs/);
});

test("with bypass, a transaction neither reads nor fills the cache, and its writes still remove", async () => {
  const transaction = new AsyncLocalStorage<string>();
  const { group } = connect(ring.addresses, { bypass: () => transaction.getStore() !== undefined });
  const row = group.wrap("row", (id: number) => `${transaction.getStore() ?? "committed"} ${id}`);
  const reads = [transaction.run("a", row, 1), transaction.run("b", row, 1), row(1)];
  assert.deepEqual(await Promise.all(reads), ["a 1", "b 1", "committed 1"]);
  assert.equal(await transaction.run("a", row, 1), "a 1");
  assert.deepEqual([group.stats().directLoads, group.stats().loads], [3, 1]);

  for (const write of [() => group.set("in transaction", "uncommitted"), () => group.remove("in transaction")]) {
    await group.set("in transaction", "old");
    await transaction.run("a", write);
    assert.equal(await group.getOrLoad("in transaction", () => "loaded"), "loaded");
  }
});

test("with mode off, nothing is sent, and keys are still checked", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { group } = connect(proxy.address, { mode: "off" });
  await Promise.all([group.set("off", 9), group.remove("off"), group.removeTags(["off"]), group.removePrefix("off")]);
  assert.deepEqual(await times(2, (index) => group.getOrLoad("off", () => index)), [0, 1]);
  await assert.rejects(group.remove(""), TypeError);
  await assert.rejects(group.wrap("off", (model: Model) => model)(new Model()), /cannot be part of a key/);
  assert.equal(proxy.connections, 0);
  assert.throws(() => new Client("cache:1", { mode: "disabled" as never }), /mode/);
  assert.throws(() => new Client("cache:1", { bypass: true as never }), /bypass/);
});

test("an option that would be ignored is refused, unless it is undefined", async () => {
  const { client, group, warnings } = connect(ring.addresses);
  await assert.rejects(group.getOrLoad("mistakes", mustNotRun, { ttl: 1 } as never), /no option ttl;.*ttlMs/);
  await assert.rejects(group.set("mistakes", 1, 60 as never), /options of set must be an object.*ttlMs/);
  await assert.rejects(group.remove("mistakes", { force: true } as never), /no option force/);
  assert.throws(() => group.wrap("mistakes", mustNotRun, { tag: "a" } as never), /no option tag;/);
  assert.throws(() => client.cacheManager("files", { stores: [] } as never), /no option stores/);
  assert.throws(() => connect("cache:1", { keyPrefix: "a" } as ClientOptions), /no option keyPrefix/);
  assert.throws(() => connect("cache:1", { tls: { servername: "b" } } as ClientOptions), /servername.*serverName/);
  assert.equal(await group.getOrLoad("mistakes", () => 2, { unset: undefined, ttlMs: 60_000 } as never), 2);
  assert.deepEqual(warnings, []);
});

test("a second function cannot have a name, however many names there are", async () => {
  const { group } = connect(ring.addresses);
  function finderOf(tenant: string, name: string) {
    return group.wrap(name, (id: number) => `${tenant} ${id}`);
  }
  await times(10_001, async (index) => finderOf("other", `filler${index}`));
  const first = finderOf("a", "tenants");
  assert.equal(await first(1), "a 1");
  assert.throws(() => finderOf("b", "tenants"), { name: "TypeError", message: /tenants is already wrapped.*tenant/ });
  assert.equal(await first(1), "a 1");
  assert.deepEqual([await finderOf("a", "tenants:a")(1), await finderOf("b", "tenants:b")(1)], ["a 1", "b 1"]);
});

test("a name can be wrapped again with the same function, by a new client, and with mode off", async () => {
  const { group, warnings } = connect(ring.addresses);
  let loads = 0;
  const load = () => ++loads;
  assert.deepEqual([await group.wrap("again", load)(), await group.wrap("again", load)()], [1, 1]);
  assert.deepEqual(warnings, []);
  assert.equal(await connect(ring.addresses).group.wrap("again", mustNotRun)(), 1);
  const off = connect(ring.addresses, { mode: "off" }).group;
  assert.deepEqual(await times(2, (index) => off.wrap("again", () => index)()), [0, 1]);
});

test("default and rest parameters are part of the key", async () => {
  const { group } = connect(ring.addresses);
  const greet = group.wrap("greet", (id: number, language: string = "en") => `${id} ${language}`);
  assert.deepEqual([await greet(1), await greet(1, "de"), await greet(1, "fr")], ["1 en", "1 de", "1 fr"]);
  const list = group.wrap("list", (...items: unknown[]) => items);
  assert.deepEqual(
    [await list(1, 2), await list(1, 0, [2])],
    [
      [1, 2],
      [1, 0, [2]],
    ],
  );
  await assert.rejects(Promise.all([1].map(list)), /as from ids.map/);
  const declared = group.wrap("declared", (id: number, index: number, ids: number[]) => id + index + ids.length);
  assert.deepEqual(await Promise.all([1].map(declared)), [2]);
});

test("an address can have the form of gRPC", async () => {
  const { group } = connect(`dns:///${ring.address(0)}`, { fallback: false });
  assert.equal(await group.getOrLoad("dns", () => "value"), "value");
});

test("a set that a key-value group refuses removes nothing", async () => {
  const url = `http://${ring.address(1)}/v1/groups/locks/keys/session`;
  await waitUntil(async () => (await fetch(url, { method: "PUT", body: "cart" })).ok);
  const { group } = connect(ring.addresses, {}, "locks");
  await assert.rejects(group.set("session", "value"), { code: "invalid", message: /loader: Caller/ });
  assert.equal(await (await fetch(url)).text(), "cart");
});
