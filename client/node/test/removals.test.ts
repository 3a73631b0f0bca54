// Removals that fail are repeated, and those that are given up are reported.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { type TestContext, test } from "node:test";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import type { ClientOptions, Group } from "groupcache-client";

import { Cluster } from "../dist/esm/cluster.js";
import { FailedRemovals } from "../dist/esm/failed-removals.js";
import { type Collection, GroupApi } from "../dist/esm/group-api.js";
import { timeoutsOf } from "../dist/esm/options.js";
import { Report } from "../dist/esm/report.js";
import { failure, hasSourceVersion as isRepeat, never, Proxy } from "./proxy.js";
import { connect, PATIENT } from "./ring.js";
import { ring } from "./shared-ring.js";
import { HeldLoad, mustNotRun, TIMEOUT_MS, times, waitUntil } from "./waiting.js";

const UNAVAILABLE = { name: "CacheError", code: "unavailable" };
const PARTIAL = failure("UNAVAILABLE", "PARTIAL");
const HASTY = { nodeTimeoutMs: 400, writeTimeoutMs: 600 };

/** A client whose link to the cache is closed. Each cut advances the clock, so that a removal fails at once. */
async function cutOff(t: TestContext, options: ClientOptions = {}, name = "files") {
  const proxy = await Proxy.start(t, ring.address(0));
  const connected = connect(proxy.address, options, name);
  t.after(() => connected.client.close());
  const now = performance.now.bind(performance);
  let skippedMs = 0;
  // A mock would record the stack of each call, which is slow.
  performance.now = () => now() + skippedMs;
  t.after(() => (performance.now = now));
  async function cut(): Promise<"cut"> {
    skippedMs += PATIENT.writeTimeoutMs;
    return "cut";
  }
  proxy.handle = cut;
  return { ...connected, proxy, cut, mend: () => (proxy.handle = (request) => proxy.forward(request)) };
}

/** A list whose repeats all fail. */
function unreachable(): { api: GroupApi; failed: FailedRemovals } {
  const timeouts = timeoutsOf({ ...PATIENT, writeTimeoutMs: 100 });
  const cluster = new Cluster([`${ring.ips[0]}:1`], {}, timeouts);
  return { api: new GroupApi("files", cluster, timeouts), failed: new FailedRemovals(cluster, 100) };
}

function delivered(group: Group): Promise<void> {
  return waitUntil(() => group.stats().pendingRemovals === 0);
}

/** With this jitter, a pause outlasts the test. */
function pauseForEver(t: TestContext): void {
  t.mock.method(Math, "random", () => 1e6);
}

for (const link of ["closed", "silent"]) {
  test(`writes that fail on a ${link} link are repeated as removals, without a further call`, async (t) => {
    const direct = connect(ring.address(1)).group;
    const keys = ["key", "set", "prefix", "first tag", "last tag", "unrelated"].map((name) => `${link} ${name}`);
    await Promise.all(keys.map((key) => direct.set(key, "old", { tags: [key] })));
    const { group, proxy, mend, warnings } = await cutOff(t, link === "silent" ? HASTY : {});
    if (link === "silent") {
      proxy.handle = never;
    }
    // A tag that is too long takes a second request, which the call does not get to.
    const tags = [`${link} first tag`, `${link} last tag`, "a,b", "x".repeat(256)];
    const writes = [
      group.remove(`${link} key`),
      group.set(`${link} set`, "replayed"),
      group.removePrefix(`${link} pre`),
      group.removeTags(tags),
    ];
    await Promise.all(writes.map((write) => assert.rejects(write, UNAVAILABLE)));
    assert.equal(group.stats().pendingRemovals, 3 + tags.length);

    mend();
    await delivered(group);
    const values = await Promise.all(keys.map((key) => direct.getOrLoad(key, () => "new")));
    assert.deepEqual(values, ["new", "new", "new", "new", "new", "old"]);
    assert.deepEqual([group.stats().lostRemovals, warnings], [0, []]);
  });

  test(`close gives up what it cannot deliver on a ${link} link, and says so`, async (t) => {
    const { client, group, proxy, warnings } = await cutOff(t, link === "silent" ? { writeTimeoutMs: 300 } : {});
    if (link === "silent") {
      proxy.handle = never;
    }
    await times(3, (index) => assert.rejects(group.remove(`closing ${index}`), UNAVAILABLE));
    const start = Date.now();
    await client.close();
    assert.ok(Date.now() - start < TIMEOUT_MS / 2);
    assert.deepEqual([group.stats().pendingRemovals, group.stats().lostRemovals, warnings.length], [0, 3, 1]);
    assert.match(String(warnings), /given up.*last attempt/);
  });
}

for (const repeatFailedRemovals of [true, false]) {
  test(`writes with an aborted signal still remove, ${repeatFailedRemovals ? "with" : "without"} repeats`, async () => {
    const { client, group } = connect(ring.addresses, { repeatFailedRemovals });
    const name = `left-${repeatFailedRemovals}`;
    const [one, all] = [group.wrap(`${name}-one`, mustNotRun), group.wrap(`${name}-all`, mustNotRun)];
    const keys = [`${name} key`, `${name} set`, `${name} prefix`, `${name} tag`, one.key(), all.key()];
    await Promise.all(keys.map((key) => group.set(key, "old", { tags: [key] })));
    const signal = AbortSignal.abort("the reason");
    const writes = [
      group.remove(`${name} key`, { signal }),
      group.set(`${name} set`, "never stored", { signal }),
      group.removePrefix(`${name} pre`, { signal }),
      group.removeTags([`${name} tag`], { signal }),
      one.withSignal(signal).remove(),
      all.withSignal(signal).removeAll(),
    ];
    await Promise.all(writes.map((write) => assert.rejects(write, /the reason/)));
    await client.close();
    for (const key of keys) {
      await waitUntil(async () => (await group.getIfCached(key)) === undefined);
    }
    assert.equal(group.stats().lostRemovals, 0);
  });
}

test("a removal is pending from its abort on, so close waits for it or counts its loss", async (t) => {
  const { client, group, proxy, warnings } = await cutOff(t, { writeTimeoutMs: 300 });
  proxy.handle = never;
  const controller = new AbortController();
  const during = group.remove("aborted during", { signal: controller.signal });
  controller.abort();
  const before = group.remove("aborted before", { signal: controller.signal });
  assert.equal(group.stats().pendingRemovals, 2);
  await Promise.all([during, before].map((removal) => assert.rejects(removal, { name: "AbortError" })));
  await client.close();
  assert.deepEqual([group.stats().pendingRemovals, group.stats().lostRemovals, warnings.length], [0, 2, 1]);
});

test("close ends at the write timeout, even if slow repeats succeed", async (t) => {
  const { client, group, proxy } = await cutOff(t, { writeTimeoutMs: 300 });
  await assert.rejects(group.removeTags(Array.from({ length: 100 }, (_, index) => `slow ${index}`)), UNAVAILABLE);
  // The latency of a slow node: the 100 repeats would take 2 s, and about 15 fit into the timeout.
  proxy.handle = () => sleep(20, {});
  await client.close();
  assert.ok(group.stats().lostRemovals > 50);
});

test("a repeat removes a value with a source version, and keeps the version of a later removal", async (t) => {
  const { group, mend } = await cutOff(t);
  await assert.rejects(group.remove("ordered"), UNAVAILABLE);
  const url = `http://${ring.address(1)}/v1/groups/files/keys/ordered`;
  await fetch(url, { method: "DELETE", headers: { "groupcache-source-version": "7" } });
  await fetch(url, { method: "PUT", body: "7", headers: { "groupcache-source-version": "7" } });
  assert.equal((await fetch(url)).status, 200);
  mend();
  await delivered(group);
  await fetch(url, { method: "PUT", body: "6", headers: { "groupcache-source-version": "6" } });
  assert.equal((await fetch(url)).status, 404);
});

test("a removal that fails again during its repeat is repeated again", async (t) => {
  const { group, proxy, cut } = await cutOff(t);
  const direct = connect(ring.address(1)).group;
  const held = new HeldLoad<void>();
  proxy.handle = async (request) => {
    if (!isRepeat(request)) {
      return cut();
    }
    const response = await proxy.forward(request);
    await held.load();
    return response;
  };
  await assert.rejects(group.remove("again"), UNAVAILABLE);
  await held.started();
  await direct.set("again", "old");
  await assert.rejects(group.remove("again"), UNAVAILABLE);
  assert.equal(group.stats().pendingRemovals, 1);
  held.finish();
  await delivered(group);
  assert.equal(await direct.getOrLoad("again", () => "new"), "new");
});

test("repeats pass one that keeps failing, whose pauses grow, and drop one that is refused", async (t) => {
  const { group, proxy, warnings } = await cutOff(t);
  await assert.rejects(group.remove("failing"), UNAVAILABLE);
  await Promise.all(["working", "forbidden"].map((key) => assert.rejects(group.remove(key), UNAVAILABLE)));
  proxy.handle = async (request) => {
    if (request.key === "working") {
      return proxy.forward(request);
    }
    return request.key === "failing" ? PARTIAL : failure("PERMISSION_DENIED", "NOT_ALLOWED");
  };
  await waitUntil(() => group.stats().pendingRemovals === 1);
  assert.equal(group.stats().lostRemovals, 1);
  assert.match(String(warnings), /given up.*PERMISSION_DENIED/);

  const arrivals: number[] = [];
  proxy.handle = async () => {
    arrivals.push(performance.now());
    return PARTIAL;
  };
  await waitUntil(() => (arrivals.at(-1) ?? 0) - (arrivals.at(-2) ?? Infinity) >= 350);
  assert.ok(arrivals.length <= 6, `${arrivals.length} repeats`);
});

test("one repeat is under way at a time", async (t) => {
  const { group, proxy } = await cutOff(t);
  await times(5, (index) => assert.rejects(group.remove(`in turn ${index}`), UNAVAILABLE));
  let running = 0;
  let most = 0;
  proxy.handle = async (request) => {
    most = Math.max(most, ++running);
    return proxy.forward(request).finally(() => running--);
  };
  await delivered(group);
  assert.equal(most, 1);
});

test("a pause ends when a node answers another call, and at close", async (t) => {
  pauseForEver(t);
  const { client, group, proxy, cut, mend } = await cutOff(t);
  const direct = connect(ring.address(1)).group;
  for (const endPause of [() => group.getOrLoad("any", () => 1), () => client.close()]) {
    await direct.set("paused", "old");
    proxy.handle = cut;
    proxy.requests.length = 0;
    await assert.rejects(group.remove("paused"), UNAVAILABLE);
    await waitUntil(() => proxy.requests.some(isRepeat));
    // The repeat fails before this call does.
    await assert.rejects(group.remove("paused"), UNAVAILABLE);
    mend();
    await endPause();
    await delivered(group);
    assert.equal(await direct.getOrLoad("paused", () => "new"), "new");
  }
});

test("a client keeps 10,000 keys and 1,000 tags or prefixes, and reports the loss of others once", async () => {
  // Real calls would take seconds.
  const { api, failed } = unreachable();
  const warnings: string[] = [];
  const report = new Report("files", (message) => warnings.push(message));
  function add(collection: Collection, count: number): void {
    for (let index = 0; index < count; index++) {
      failed.add({ api, collection, name: `${index}`, report });
    }
  }
  add("keys", 10_005);
  add("keys", 1);
  add("tags", 600);
  add("prefixes", 402);
  await nextTurn();
  assert.deepEqual([report.stats.pendingRemovals, report.stats.lostRemovals, warnings.length], [11_000, 7, 1]);
  await failed.close();
  assert.deepEqual([report.stats.pendingRemovals, report.stats.lostRemovals, warnings.length], [0, 11_007, 2]);
});

test("in a full list, the keys of sets give way to removals, and never the reverse", async () => {
  const { api, failed } = unreachable();
  const [ofSets, ofRemovals] = [new Report("files", () => {}), new Report("files", () => {})];
  function add(report: Report, name: string, count: number): void {
    for (let index = 0; index < count; index++) {
      failed.add({ api, collection: "keys", name: name + index, report, isOfSet: report === ofSets });
    }
  }
  const counts = () => [ofSets, ofRemovals].map(({ stats }) => [stats.pendingRemovals, stats.lostRemovals]);
  add(ofSets, "page", 10_000);
  add(ofRemovals, "row", 3);
  add(ofSets, "other page", 2);
  assert.deepEqual(counts().flat(), [9997, 5, 3, 0]);
  add(ofRemovals, "row", 10_001);
  assert.deepEqual(counts().flat(), [0, 10_002, 10_000, 1]);
  await failed.close();
});

test("removals are repeated before the keys of sets, also if a set of the same key has failed", async (t) => {
  pauseForEver(t);
  const { client, group, proxy } = await cutOff(t);
  await times(3, (index) => assert.rejects(group.set(`page-${index}`, "value"), UNAVAILABLE));
  for (const write of [() => group.remove("page-2"), () => group.remove("row"), () => group.set("row", "value")]) {
    await assert.rejects(write(), UNAVAILABLE);
  }
  const repeated: unknown[] = [];
  proxy.handle = (request) => {
    repeated.push(request.key);
    return proxy.forward(request);
  };
  await client.close();
  assert.deepEqual([repeated.length, ...repeated.slice(0, 2)], [4, "page-2", "row"]);
});

test("a removal that keeps failing does not block the repeats of sets", async (t) => {
  const { group, proxy } = await cutOff(t);
  await assert.rejects(group.remove("failing"), UNAVAILABLE);
  await assert.rejects(group.set("working", "value"), UNAVAILABLE);
  proxy.handle = async (request) => (request.key === "failing" ? PARTIAL : proxy.forward(request));
  await waitUntil(() => group.stats().pendingRemovals === 1);
  assert.equal(group.stats().lostRemovals, 0);
});

test("clients that reconnect together deliver their lists and nothing else, while reads succeed", async (t) => {
  const reader = connect(ring.addresses, { fallback: false }).group;
  await reader.set("bystander", "cached");
  const { proxy, mend } = await cutOff(t);
  const groups = Array.from({ length: 4 }, () => connect(proxy.address).group);
  const removals = groups.map((group, n) => times(5, (index) => assert.rejects(group.remove(`herd-${n}-${index}`))));
  await Promise.all(removals);
  mend();
  await waitUntil(async () => {
    assert.equal(await reader.getOrLoad("bystander", mustNotRun), "cached");
    return groups.every((group) => group.stats().pendingRemovals === 0);
  });
  assert.equal(new Set(proxy.requests.filter(isRepeat).map((request) => request.key)).size, 20);
  assert.ok(proxy.requests.every((request) => request.kind === "probe" || request.key.startsWith("herd-")));
});

test("with repeatFailedRemovals: false, nothing is kept", async (t) => {
  const { client, group, proxy } = await cutOff(t, { repeatFailedRemovals: false });
  await assert.rejects(group.remove("not kept"), UNAVAILABLE);
  await client.close();
  assert.deepEqual([group.stats().pendingRemovals, group.stats().lostRemovals], [0, 0]);
  assert.ok(!proxy.requests.some(isRepeat));
});

/** Runs a script whose removal fails, and whose pauses are endless. Returns what it has logged. */
async function runScript(address: string, writeTimeoutMs: number, ending = ""): Promise<string> {
  const script = `
    import { Client } from "groupcache-client";
    const client = new Client("${address}", ${JSON.stringify({ ...PATIENT, writeTimeoutMs })});
    Math.random = () => 1e6;
    const now = performance.now.bind(performance);
    const removal = client.group("files").remove("script");
    performance.now = () => now() + ${writeTimeoutMs};
    await removal.catch(() => {});
    ${ending}`;
  const options = { cwd: new URL(".", import.meta.url), timeout: TIMEOUT_MS };
  return (await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", script], options)).stderr;
}

test("a script makes a last attempt at its end", async (t) => {
  const direct = connect(ring.address(1)).group;
  await direct.set("script", "old");
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = async (request) => {
    const isLastAttempt = proxy.requests.filter(isRepeat).length > 1;
    return isLastAttempt ? proxy.forward(request) : PARTIAL;
  };
  assert.equal(await runScript(proxy.address, TIMEOUT_MS), "");
  assert.equal(await direct.getOrLoad("script", () => "new"), "new");
});

test("a script that cannot deliver its list ends, and logs the loss", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = never;
  const [ended, closed, exited] = await Promise.all([
    runScript(proxy.address, 100),
    runScript(proxy.address, 100, "await client.close(); process.exit()"),
    runScript(proxy.address, 100, "process.exit()"),
  ]);
  assert.match(ended, /given up.*last attempt/);
  assert.match(closed, /given up.*last attempt/);
  assert.match(exited, /given up.*exited/);
});
