// Calls while nodes fail, and while the whole cache is down.

import assert from "node:assert/strict";
import dns from "node:dns/promises";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { failure, never, Proxy } from "./proxy.js";
import { ADMIN_PORT, CLUSTER_PORT, connect, DATA_PORT, PATIENT, REDIS_PORT } from "./ring.js";
import { ring } from "./shared-ring.js";
import { HeldLoad, mustNotRun, times, waitUntil } from "./waiting.js";

/** An address of the ring's subnet at which nothing listens. */
const UNUSED_IP = ring.address(0).replace(/\d+:\d+$/, "99");
const UNUSED = `${UNUSED_IP}:${DATA_PORT}`;
/** The tests mock its addresses. A node without tokens refuses other names. */
const SERVICE = "localhost";

test("calls go to another node if one refuses, cuts or is not ready", async (t) => {
  const cutting = await Proxy.start(t, ring.address(0));
  cutting.handle = async () => "cut";
  const starting = await Proxy.start(t, ring.address(0));
  starting.handle = async () => failure("UNAVAILABLE", "NOT_READY");
  for (const bad of [UNUSED, cutting.address, starting.address]) {
    const { group, warnings } = connect([bad, ring.address(1)], { fallback: false });
    await times(4, (index) => group.getOrLoad(`${bad} ${index}`, () => index));
    assert.deepEqual(await times(4, (index) => group.getOrLoad(`${bad} ${index}`, mustNotRun)), [0, 1, 2, 3]);
    const writer = connect([bad, ring.address(1)]).group;
    await times(4, (index) => writer.remove(`${bad} ${index}`));
    assert.equal(await group.getOrLoad(`${bad} 0`, () => "removed"), "removed");
    assert.deepEqual(warnings, []);
  }
  assert.ok(cutting.requests.length > 0 && starting.requests.length > 0);
});

test("a hung node gets only probes until it answers again", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = never;
  const { group, warnings } = connect(proxy.address, { nodeTimeoutMs: 500 });
  assert.equal(await group.getOrLoad("hung", () => "direct"), "direct");
  assert.match(String(warnings), /no answer for 500 ms/);
  assert.equal(await group.getOrLoad("hung again", () => "direct"), "direct");
  assert.ok(proxy.gets().every((get) => get.key === "hung"));

  await connect(ring.address(0)).group.set("hung", "cached");
  proxy.handle = (request) => proxy.forward(request);
  await waitUntil(async () => (await group.getOrLoad("hung", () => "direct")) === "cached");
});

test("if all nodes hang, the first read waits for one node timeout, and the next for none", async (t) => {
  const proxies = await times(5, () => Proxy.start(t, ring.address(0)));
  proxies.forEach((proxy) => (proxy.handle = never));
  const { group } = connect(
    proxies.map((proxy) => proxy.address),
    { nodeTimeoutMs: 400 },
  );
  // The client counts ticks of its timers, so this one is delayed by a busy host just as much.
  let ticks = 0;
  const ticker = setInterval(() => ticks++, 50);
  t.after(() => clearInterval(ticker));
  assert.equal(await group.getOrLoad("all hang", () => "direct"), "direct");
  assert.equal(await group.getOrLoad("all hang again", () => "direct"), "direct");
  assert.ok(ticks < 14, `the reads took ${ticks / 8} node timeouts`);

  await connect(ring.address(0)).group.set("all hang", "cached");
  proxies.slice(0, 1).forEach((proxy) => (proxy.handle = (request) => proxy.forward(request)));
  await waitUntil(async () => (await group.getOrLoad("all hang", () => "direct")) === "cached");
});

test("a Get at a hung node moves to another", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = never;
  await connect(ring.address(1)).group.set("moved", "cached");
  // On a busy host, the other node can look hung too.
  await waitUntil(async () => {
    const before = proxy.gets().length;
    const { group } = connect([proxy.address, ring.address(1)], { nodeTimeoutMs: 500 });
    return (await group.getOrLoad("moved", () => "direct")) === "cached" && proxy.gets().length > before;
  });
});

test("a node that answers probes is not given up during a long wait", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const held = new HeldLoad<string>();
  const holder = connect(ring.address(1)).group.getOrLoad("long wait", held.load);
  await held.started();
  // Answered in this process, so that a busy host delays the probes and the client's clock alike.
  proxy.handle = async (request) => (request.kind === "probe" ? {} : proxy.forward(request));
  const waiter = connect(proxy.address, { nodeTimeoutMs: 800 }).group.getOrLoad("long wait", mustNotRun);
  await waitUntil(() => proxy.requestsOf("probe").length > 8);
  held.finish("value");
  assert.deepEqual([await holder, await waiter], ["value", "value"]);
});

test("without a cache, reads run their function and writes fail", async () => {
  const { group, warnings } = connect(UNUSED, { writeTimeoutMs: 200 });
  assert.deepEqual(await times(3, (index) => group.getOrLoad("down", () => index)), [0, 0, 0]);
  assert.equal(await group.getOrLoad("down", () => "again"), "again");
  assert.deepEqual([group.stats().directLoads, group.stats().unavailable, warnings.length], [2, 2, 1]);
  assert.match(String(warnings), /ECONNREFUSED/);
  await assert.rejects(group.remove("down"), { name: "CacheError", code: "unavailable" });
  await assert.rejects(group.set("down", 1), { code: "unavailable" });
  const strict = connect(UNUSED, { fallback: false }).group;
  await assert.rejects(strict.getOrLoad("down", mustNotRun), { code: "unavailable" });
});

test("another port of a node is named as the cause", async () => {
  for (const port of [ADMIN_PORT, CLUSTER_PORT, REDIS_PORT]) {
    const address = `${ring.ips[0]}:${port}`;
    const message = new RegExp(`${address}.* not the cache's data port`);
    const { group, warnings } = connect(address);
    assert.equal(await group.getOrLoad("wrong port", () => "direct"), "direct");
    assert.match(String(warnings), message);
    const strict = connect(address, { fallback: false }).group;
    await assert.rejects(strict.getOrLoad("wrong port", mustNotRun), { code: "unavailable", message });
  }
});

test("a call does not share a direct load that has started", async () => {
  const { group } = connect(UNUSED);
  const held = new HeldLoad<string>();
  const earlier = group.getOrLoad("direct", held.load);
  await held.started();
  const later = group.getOrLoad("direct", () => "new");
  held.finish("old");
  assert.deepEqual([await earlier, await later], ["old", "new"]);
});

test("a removal that has not reached all nodes is repeated", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = async (request) =>
    proxy.requests.length < 3 ? failure("UNAVAILABLE", "PARTIAL") : proxy.forward(request);
  await connect(proxy.address).group.remove("partial");
  assert.equal(proxy.requests.length, 3);
});

test("a result that a proxy rejects releases the other callers", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = async (request) => (request.kind === "result" ? "cut" : proxy.forward(request));
  const { group, warnings } = connect(proxy.address);
  assert.equal(await group.getOrLoad("rejected", () => "value"), "value");
  await waitUntil(() => group.stats().lostResults === 1);
  assert.match(String(warnings), /may not have been cached.*INTERNAL_ERROR/);
  assert.equal(await connect(ring.address(1), { fallback: false }).group.getOrLoad("rejected", () => "own"), "own");
});

test("reads continue while DNS does not answer", async (t) => {
  t.mock.method(dns, "lookup", never);
  const { group, warnings } = connect("cache.test:1", { nodeTimeoutMs: 50 });
  assert.equal(await group.getOrLoad("no DNS", () => "direct"), "direct");
  assert.match(String(warnings), /DNS for cache.test/);
});

test("after an idle time, a call uses new addresses, or the old ones if DNS does not answer", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  const [ip, port] = proxy.address.split(":");
  const replacement = await Proxy.start(t, ring.address(0), { host: UNUSED_IP, port: Number(port) });
  const lookup = t.mock.method(dns, "lookup", async () => [{ address: ip, family: 4 }]);
  const { group } = connect(`${SERVICE}:${port}`, { fallback: false });
  await group.set("idle", "cached");

  const now = performance.now.bind(performance);
  let idleMs = 60_000;
  t.mock.method(performance, "now", () => now() + idleMs);
  lookup.mock.mockImplementation(() => nextTurn([{ address: UNUSED_IP, family: 4 }]));
  assert.equal(await group.getOrLoad("idle", mustNotRun), "cached");
  assert.equal(replacement.gets().length, 1);

  idleMs *= 2;
  const held = new HeldLoad<never[]>();
  lookup.mock.mockImplementation(held.load);
  const start = now();
  assert.equal(await group.getOrLoad("idle", mustNotRun), "cached");
  assert.ok(now() - start < PATIENT.nodeTimeoutMs / 2);
  held.finish([]);
});

test("the addresses of a headless Service are followed, and outlive a killed node", async (t) => {
  await connect(ring.addresses).group.set("service", "cached");
  let ips = [UNUSED_IP];
  t.mock.method(dns, "lookup", async () => ips.map((address) => ({ address, family: 4 })));
  const { group } = connect(`${SERVICE}:${DATA_PORT}`);
  assert.equal(await group.getOrLoad("service", () => "direct"), "direct");
  ips = ring.ips;
  await waitUntil(async () => (await group.getOrLoad("service", () => "direct")) === "cached");

  const before = group.stats().unavailable;
  await ring.kill(0);
  assert.deepEqual(await times(6, (index) => group.getOrLoad(`killed ${index}`, () => index)), [0, 1, 2, 3, 4, 5]);
  assert.equal(group.stats().unavailable, before);
});
