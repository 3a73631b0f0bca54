// Routing, the limits of messages and streams, and the attempts of removals.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";

import { frame, FrameReader } from "../dist/esm/framing.js";
import { Placement } from "../dist/esm/placement.js";
import { Proxy, type Request } from "./proxy.js";
import { connect, Ring } from "./ring.js";
import { ring } from "./shared-ring.js";
import { HeldLoad, mustNotRun, times, waitUntil } from "./waiting.js";

const OWNERS = { "": 2, a: 0, foo: 1, "user:1": 1, "user:2": 2, "user:3": 1, "a b": 0, "a/b": 1, "\u{1F980}": 1 };

test("owners are those of the test vectors", async () => {
  const placement = new Placement();
  assert.equal(placement.ownerOf("a"), undefined);
  await placement.setOwners(["cache-0", "cache-1", "cache-2"]);
  for (const [key, owner] of Object.entries(OWNERS)) {
    assert.equal(placement.ownerOf(key), `cache-${owner}`, key);
  }
});

test("reads and removals go to the owner", async (t) => {
  const proxies = await times(3, (index) => Proxy.start(t, ring.address(index)));
  const { group } = connect(proxies.map((proxy) => proxy.address));
  await waitUntil(async () => {
    await group.getOrLoad(randomUUID(), () => 1);
    return proxies.every((proxy) => proxy.requests.length > 0);
  });
  for (const [key, owner] of Object.entries(OWNERS).slice(1)) {
    await group.getOrLoad(key, () => 1);
    await group.getIfCached(key);
    await group.remove(key);
    const counts = proxies.map((proxy) => proxy.requests.filter((request) => request.key === key).length);
    assert.deepEqual(counts, [0, 0, 0].with(owner, 4), key);
  }
});

test("messages are found wherever their bytes are split", () => {
  const messages = [Buffer.from("first"), Buffer.alloc(0), Buffer.from("third")];
  const bytes = frame(messages);
  for (let size = 1; size <= bytes.length; size++) {
    const reader = new FrameReader();
    const found = [];
    for (let offset = 0; offset < bytes.length; offset += size) {
      found.push(...reader.read(bytes.subarray(offset, offset + size)));
    }
    assert.deepEqual(found, messages);
  }
});

test("the calls and results of one tick may exceed a message, and a key that does fails alone", async () => {
  const { group } = connect(ring.address(0), { fallback: false });
  const keyOf = (index: number) => `${index}`.padEnd(1000, "k");
  const tooLong = assert.rejects(group.getOrLoad("k".repeat(300_000), mustNotRun), { code: "invalid" });
  await times(300, (index) => group.getOrLoad(keyOf(index), () => keyOf(index)));
  await times(300, async (index) => assert.equal(await group.getOrLoad(keyOf(index), mustNotRun), keyOf(index)));
  await tooLong;
  assert.deepEqual([group.stats().lostResults, group.stats().unavailable], [0, 0]);
});

test("large values arrive whole, also many at once and in a refresh", async () => {
  const { group, warnings } = connect(ring.addresses, { fallback: false }, "revalidating");
  const valueOf = (index: number) => String(index).repeat(150_000);
  await times(8, (index) => group.getOrLoad(`parts ${index}`, () => valueOf(index)));
  await times(8, async (index) => assert.ok((await group.getOrLoad(`parts ${index}`, mustNotRun)) === valueOf(index)));

  await group.set("parts", valueOf(1), { ttlMs: 1 });
  await waitUntil(async () => (await group.getOrLoad("parts", () => valueOf(2))) === valueOf(2));
  await waitUntil(async () => (await group.getIfCached("parts")) === valueOf(2));
  assert.deepEqual(warnings, []);
});

test("a stream is replaced before a proxy cuts it at 1 MiB, and its running load is kept", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.maxStreamBytes = 1 << 20;
  const { group, warnings } = connect(proxy.address, { fallback: false });
  const held = new HeldLoad<string>();
  const slow = group.getOrLoad("replaced", held.load);
  await held.started();
  for (let index = 0; index < 12; index++) {
    await group.getOrLoad(`replaced ${index}`, () => "v".repeat(100_000));
  }
  held.finish("value");
  await slow;
  assert.deepEqual([proxy.gets().length, proxy.connections, warnings], [13, 1, []]);
  assert.equal(await group.getIfCached("replaced"), "value");
});

test("a result whose stream was cut is offered again, unless its key was removed meanwhile", async (t) => {
  for (const isRemoved of [false, true]) {
    const proxy = await Proxy.start(t, ring.address(0));
    const { group } = connect(proxy.address);
    const key = `cut ${isRemoved}`;
    proxy.handle = async (request) => {
      if (request.kind !== "result" || proxy.requestsOf("result").length > 1) {
        return proxy.forward(request);
      }
      await (isRemoved && connect(ring.address(1)).group.remove(key));
      return "cut";
    };
    assert.equal(await group.getOrLoad(key, () => "value"), "value");
    await waitUntil(async () => group.stats().lostResults > 0 || (await group.getIfCached(key)) !== undefined);
    assert.equal(await group.getIfCached(key), isRemoved ? undefined : "value");
  }
});

test("close ends the connections, but neither running nor later calls", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const { client, group, warnings } = connect(proxy.address);
  const held = new HeldLoad<string>();
  const running = group.getOrLoad("closed", held.load);
  await held.started();
  await client.close();
  held.finish("value");
  assert.deepEqual([await running, await group.getOrLoad("closed", mustNotRun)], ["value", "value"]);
  assert.deepEqual([proxy.connections, warnings], [2, []]);
});

test("a node that shuts down still takes the result of a running function", async (t) => {
  const single = new Ring(1, "", ["--drain-delay=0s"]);
  t.after(() => single.stop());
  const { group } = connect(single.addresses, { fallback: false });
  await waitUntil(() => group.getOrLoad("started", () => true).catch(() => false), { intervalMs: 100 });
  const held = new HeldLoad<string>();
  const running = group.getOrLoad("shutdown", held.load);
  await held.started();
  single.signal(0, "SIGTERM");
  await waitUntil(() => group.getIfCached("any").catch(() => true), { intervalMs: 100 });
  held.finish("value");
  assert.deepEqual([await running, group.stats().lostResults], ["value", 0]);
});

for (const fate of ["applied", "held back"]) {
  test(`a removal without a reply that was ${fate} does not release the next holder's lock`, async (t) => {
    const url = `http://${ring.address(1)}/v1/groups/locks/keys/${encodeURIComponent(fate)}`;
    const lock = (body: string) => waitUntil(async () => (await fetch(url, { method: "PUT", body })).ok);
    const proxy = await Proxy.start(t, ring.address(0));
    proxy.hidesCuts = true;
    const { client, group } = connect(proxy.address, {}, "locks");
    await lock("first");
    await group.remove(fate);
    assert.equal((await fetch(url)).status, 404);

    let unanswered: Request | undefined;
    proxy.handle = async (request) => {
      if (unanswered !== undefined) {
        return proxy.forward(request);
      }
      unanswered = request;
      if (fate === "applied") {
        await proxy.forward(request);
        await lock("next");
      }
      return "cut";
    };
    await assert.rejects(group.remove(fate), { code: "unavailable", message: /may have been applied/ });
    if (fate === "held back") {
      await lock("next");
      await proxy.forward(unanswered ?? assert.fail());
    }
    await client.close();
    assert.deepEqual([await (await fetch(url)).text(), group.stats().lostRemovals], ["next", 0]);
  });
}
