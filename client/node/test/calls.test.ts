// Concurrent reads, writes and aborts in one process.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";

import { failure, Proxy, type Request, withFields } from "./proxy.js";
import { connect } from "./ring.js";
import { ring } from "./shared-ring.js";
import { HeldLoad, mustNotRun, times, waitUntil } from "./waiting.js";

test("concurrent calls share a request", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { group } = connect(proxy.address);
  assert.deepEqual(new Set(await times(100, (index) => group.getOrLoad("shared", () => index))), new Set([0]));
  assert.equal(proxy.gets().length, 1);
  assert.deepEqual([group.stats().loads, group.stats().hits], [1, 99]);
});

test("a private value reaches one call, and the others ask at once", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { group } = connect(proxy.address);
  await group.set("private", 0);
  let tokens = 0;
  proxy.handle = async (request) => {
    const response = await proxy.forward(request);
    if (!proxy.gets().includes(request)) {
      return response;
    }
    const token = tokens++;
    await waitUntil(() => token === 0 || tokens === 5);
    return withFields(response, { isPrivate: true, value: Buffer.from(String(token)) });
  };
  assert.equal(new Set(await times(5, () => group.getOrLoad("private", mustNotRun))).size, 5);
});

test("a call after another client's remove does not share a hit that is under way", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { group } = connect(proxy.address);
  await group.set("under way", "old");
  const held = new HeldLoad<void>();
  proxy.handle = async (request) => {
    proxy.handle = (later) => proxy.forward(later);
    const response = await proxy.forward(request);
    await held.load();
    return response;
  };
  const earlier = group.getOrLoad("under way", mustNotRun);
  await held.started();
  await connect(ring.address(1)).group.remove("under way");
  const later = group.getOrLoad("under way", () => "new");
  held.finish();
  assert.deepEqual([await earlier, await later], ["old", "new"]);
});

test("getIfCached reads what is cached, and leaves loads alone", async () => {
  const { group } = connect(ring.addresses);
  assert.equal(await group.getIfCached("peeked"), undefined);
  const held = new HeldLoad<string[]>();
  const loading = group.getOrLoad("peeked", held.load, { version: 2 });
  await held.started();
  assert.equal(await group.getIfCached("peeked", { version: 2 }), undefined);
  held.finish(["value"]);
  await loading;
  assert.deepEqual(await group.getIfCached("peeked", { version: 2 }), ["value"]);
  assert.equal(await group.getIfCached("peeked"), undefined);
  const { hits, loads, undecodable, unavailable } = group.stats();
  assert.deepEqual([hits, loads, undecodable, unavailable], [1, 1, 1, 0]);
  const bypassing = connect(ring.addresses, { bypass: () => true }).group;
  assert.equal(await bypassing.getIfCached("peeked", { version: 2 }), undefined);
  await group.remove("peeked");
  assert.equal(await group.getIfCached("peeked", { version: 2 }), undefined);
});

test("getIfCached misses in an outage, unless the fallback is off", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = async () => "cut";
  assert.equal(await connect(proxy.address).group.getIfCached("key"), undefined);
  await assert.rejects(connect(proxy.address, { fallback: false }).group.getIfCached("key"), { code: "unavailable" });
});

test("removals reach only what they name", async () => {
  const { group, warnings } = connect(ring.addresses);
  let state = "old";
  const user = group.wrap("user", (id: number) => ({ id, state }), { tags: (_, id) => [`équipe 😀 ${id}`] });
  const users = group.wrap("users", () => ({ state }), { tags: ["lists"] });
  async function states(): Promise<string> {
    const values = await Promise.all([user(1), user(2), user(3), users()]);
    return values.map((value) => value.state).join();
  }
  await states();
  state = "key";
  await user.remove(1);
  assert.equal(await states(), "key,old,old,old");
  state = "tag";
  const others = Array.from({ length: 100 }, (_, index) => String(index).padEnd(255, "x"));
  await group.removeTags(["équipe 😀 1,lists", ...others, "équipe 😀 2"]);
  assert.equal(await states(), "key,tag,old,old");
  state = "all";
  await user.removeAll();
  assert.equal(await states(), "all,all,all,old");
  assert.deepEqual(warnings, []);
});

test("a value whose tags cannot be sent is not cached", async () => {
  const { group } = connect(ring.addresses);
  const many = Array.from({ length: 1025 }, (_, index) => String(index));
  const lists = [["a,b"], [" a"], ["a\nb"], [""], ["é".repeat(128)], many, [1], "tag", mustNotRun] as string[][];
  for (const [index, tags] of lists.entries()) {
    assert.equal(await group.getOrLoad(`bad tags ${index}`, () => "first", { tags }), "first");
    assert.equal(await group.getOrLoad(`bad tags ${index}`, () => "second"), "second");
  }
  assert.equal(group.stats().uncacheable, lists.length);
});

test("set replaces a value, with its tags and TTL", async () => {
  const { group } = connect(ring.addresses);
  await group.set("set", "first");
  await group.set("set", "second", { tags: ["of set"] });
  assert.equal(await group.getOrLoad("set", mustNotRun), "second");
  await group.removeTags(["of set"]);
  assert.equal(await group.getOrLoad("set", () => "loaded"), "loaded");
  await group.set("set", /cannot be kept/);
  assert.equal(await group.getOrLoad("set", () => "loaded again"), "loaded again");
  await group.set("set", "brief", { ttlMs: 50 });
  await waitUntil(async () => (await group.getOrLoad("set", () => "expired")) === "expired");
});

test("setIfAbsent stores after a miss, with its options, and removes nothing", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { group, warnings } = connect(proxy.address);
  await group.setIfAbsent("absent", "first", { tags: ["of absent"], version: 2 });
  await group.setIfAbsent("absent", "second", { version: 2 });
  assert.equal(await group.getOrLoad("absent", mustNotRun, { version: 2 }), "first");
  assert.ok(proxy.requests.every((request) => request.kind !== "remove"));
  await group.removeTags(["of absent"]);
  await connect(proxy.address, { bypass: () => true }).group.setIfAbsent("absent", "uncommitted");
  await assert.rejects(group.setIfAbsent("absent", "left", { signal: AbortSignal.abort() }), { name: "AbortError" });
  await group.setIfAbsent("absent", /cannot be kept/);
  assert.equal(await group.getOrLoad("absent", () => "loaded"), "loaded");
  assert.match(String(warnings), /^setIfAbsent .*not plain data/);
});

test("in an outage, setIfAbsent warns, and neither retries nor leaves a removal to repeat", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = async () => failure("RESOURCE_EXHAUSTED", "OVERLOADED");
  const { group, warnings } = connect(proxy.address);
  await group.setIfAbsent("outage", "value");
  const { lostResults, pendingRemovals } = group.stats();
  assert.deepEqual([proxy.gets().length, lostResults, pendingRemovals], [1, 1, 0]);
  assert.match(String(warnings), /may not have been cached/);
});

test("setIfAbsent replaces an old entry only if it cannot be decoded", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = async (request) => withFields(await proxy.forward(request), { ageMs: 10_000 });
  const { group } = connect(proxy.address);
  await group.setIfAbsent("decodable", "old");
  await group.setIfAbsent("decodable", "new");
  await group.setIfAbsent("other version", "old");
  await waitUntil(async () => {
    await group.setIfAbsent("other version", "new", { version: 2 });
    return (await group.getIfCached("other version", { version: 2 })) === "new";
  });
  assert.equal(await group.getOrLoad("decodable", mustNotRun), "old");
});

test("no request of a set undoes a later write, however late it arrives", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { group } = connect(proxy.address);
  const late: Request[] = [];
  proxy.hidesCuts = true;
  proxy.handle = async (request) => {
    if (request.kind !== "result") {
      return proxy.forward(request);
    }
    late.push(request);
    return "cut";
  };
  await group.set("late", "old");
  assert.equal(group.stats().lostResults, 1);
  const direct = connect(ring.address(1)).group;
  await direct.set("late", "new");
  assert.ok(late.length > 0);
  for (const request of late) {
    await proxy.forward(request);
  }
  assert.equal(await direct.getOrLoad("late", mustNotRun), "new");
});

test("an aborted set does not undo a later remove", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const held = new HeldLoad<void>();
  let hasResult = false;
  proxy.handle = async (request) => {
    if (request.kind === "get") {
      await held.load();
    }
    const response = await proxy.forward(request);
    hasResult ||= request.kind === "result";
    return response;
  };
  const controller = new AbortController();
  const set = connect(proxy.address).group.set("aborted set", "old", { signal: controller.signal });
  await held.started();
  controller.abort();
  await assert.rejects(set, { name: "AbortError" });
  const direct = connect(ring.address(1)).group;
  await direct.remove("aborted set");
  held.finish();
  await waitUntil(() => hasResult);
  assert.equal(await direct.getOrLoad("aborted set", () => "new"), "new");
});

test("an exception reaches only its own caller", async () => {
  const holder = connect(ring.address(0)).group;
  const held = new HeldLoad<string>();
  const failing = holder.getOrLoad("exception", held.load);
  const sameBatch = holder.getOrLoad("exception", () => "own");
  await held.started();
  const elsewhere = connect(ring.address(1), { fallback: false }).group.getOrLoad("exception", () => "own");
  const error = new RangeError("the source has failed");
  held.fail(error);
  await assert.rejects(failing, (thrown) => thrown === error);
  assert.deepEqual([await sameBatch, await elsewhere], ["own", "own"]);
});

for (const name of ["revalidating", "tolerant"]) {
  test(`in a ${name} group, a function that fails gives the old value, unless that was removed`, async () => {
    const { group, warnings } = connect(ring.addresses, {}, name);
    let failures = 0;
    function fail(): string {
      failures++;
      throw new Error("the database is down");
    }
    await group.set("failing", "old", { ttlMs: 1 });
    await waitUntil(async () => {
      assert.deepEqual(await times(2, () => group.getOrLoad("failing", fail)), ["old", "old"]);
      return failures > 0;
    });
    assert.deepEqual([failures, group.stats().suppressedErrors], [1, 1]);
    assert.match(String(warnings), /old value is returned.*the database is down/);
    await assert.rejects(group.getOrLoad("failing", fail, { version: 2 }), /the database is down/);
    await group.remove("failing");
    await assert.rejects(group.getOrLoad("failing", fail), /the database is down/);
  });
}

test("an abort ends one call, and its load still serves the others", async () => {
  const { group } = connect(ring.addresses);
  const held = new HeldLoad<string>();
  const cached = group.wrap("aborted", held.load);
  const controller = new AbortController();
  const aborted = cached.withSignal(controller.signal)();
  const other = cached();
  await held.started();
  controller.abort("the reason");
  await assert.rejects(aborted, (reason) => reason === "the reason");
  await assert.rejects(group.getOrLoad("never", mustNotRun, { signal: controller.signal }), /the reason/);
  held.finish("value");
  assert.deepEqual([await other, await cached(), held.runs], ["value", "value", 1]);
});

test("a request to load that arrives after its caller has left is declined", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const controller = new AbortController();
  proxy.handle = (request) => {
    controller.abort();
    return proxy.forward(request);
  };
  const call = connect(proxy.address).group.getOrLoad("left", mustNotRun, { signal: controller.signal });
  await assert.rejects(call, { name: "AbortError" });
  await waitUntil(() => proxy.requests.some((request) => request.result?.declined));
});

test("a function runs in the asynchronous context of its own caller", async () => {
  const { group } = connect(ring.addresses);
  const storage = new AsyncLocalStorage<number>();
  const contexts: unknown[] = [];
  function load(): RegExp {
    contexts.push(storage.getStore());
    return /not shared, because it is not cacheable/;
  }
  await times(3, (index) => storage.run(index, () => group.getOrLoad("context", load)));
  assert.deepEqual(contexts, [0, 1, 2]);
});

test("waiting Gets hold up neither results nor the reads of a loader", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { group } = connect(proxy.address);
  const held = new HeldLoad<void>();
  const keys = 100;
  async function load(index: number): Promise<number> {
    await held.load();
    return index + (await group.getOrLoad("nested", () => 1));
  }
  const holders = times(keys, (index) => group.getOrLoad(`pool ${index}`, () => load(index)));
  await waitUntil(() => held.runs === keys);
  const waiters = times(keys, (index) => group.getOrLoad(`pool ${index}`, mustNotRun));
  await waitUntil(() => proxy.gets().length >= 2 * keys);
  held.finish();
  assert.deepEqual(await waiters, await holders);
  assert.equal(group.stats().directLoads, 0);
});

test("the reads of functions do not queue behind more misses than a node runs at a time", async () => {
  const { group } = connect(ring.address(0), { fallback: false });
  const values = await times(4500, (index) =>
    group.getOrLoad(`outer ${index}`, () => group.getOrLoad(`inner ${index % 10}`, () => "inner")),
  );
  assert.deepEqual([new Set(values), group.stats().directLoads, group.stats().lostResults], [new Set(["inner"]), 0, 0]);
});

test("a read runs its function if too many wait at the node", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = async () => failure("RESOURCE_EXHAUSTED", "NO_ROOM");
  const { group } = connect(proxy.address);
  assert.equal(await group.getOrLoad("no room", () => "direct"), "direct");
  assert.deepEqual([proxy.gets().length, group.stats().unavailable], [1, 1]);
});

test("a Get that times out at the node is repeated, until the load timeout", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = async (request) =>
    proxy.gets().length < 3 ? failure("DEADLINE_EXCEEDED", "DEADLINE") : proxy.forward(request);
  const { group } = connect(proxy.address, { fallback: false });
  assert.equal(await group.getOrLoad("repeated", () => 1), 1);

  const endless = new HeldLoad<string>();
  void group.getOrLoad("endless", endless.load);
  await endless.started();
  const hasty = connect(ring.address(1), { loadTimeoutMs: 100 }).group;
  assert.equal(await hasty.getOrLoad("endless", () => "direct"), "direct");
});
