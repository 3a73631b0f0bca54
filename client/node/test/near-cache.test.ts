// The leased near cache, with real nodes. leases.test.ts has the orders of messages that those rarely produce.

import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, connect as connectSocket, createServer, type Socket } from "node:net";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";

import { Client, type Codec, type Group, type ValueOptions } from "groupcache-client";

import { ADMIN_PORT, connect, DATA_PORT, PATIENT } from "./ring.js";
import { ring } from "./shared-ring.js";
import { mustNotRun, times, waitUntil } from "./waiting.js";

function connectNear(t: TestContext, addresses = ring.addresses, options = {}): Group {
  const { client, group } = connect(addresses, { fallback: false, ...options }, "near");
  t.after(() => client.close());
  return group;
}

/** Whether the read that `start` begins is answered by the near cache. */
async function isNear(group: Group, start: () => Promise<unknown>): Promise<boolean> {
  const before = group.stats().nearHits;
  await start();
  return group.stats().nearHits > before;
}

function borrow<T>(group: Group, key: string, value: T, options: ValueOptions<T> = {}): Promise<void> {
  return waitUntil(() => isNear(group, () => group.getOrLoad(key, () => value, options)));
}

/** The arguments of a process that runs the code with a `group`. */
function script(code: string, name = "near"): string[] {
  const client = `new Client(${JSON.stringify(ring.addresses)}, ${JSON.stringify(PATIENT)})`;
  const start = `import { Client } from "${import.meta.resolve("groupcache-client")}";`;
  return ["--input-type=module", "--eval", `${start} const group = ${client}.group("${name}"); ${code}`];
}

/** Passes bytes to the first node. */
async function startTunnel(t: TestContext) {
  const tunnel = { address: "", sockets: [] as Socket[] };
  const server = createServer((client) => {
    const node = connectSocket(DATA_PORT, ring.ips[0]).on("error", () => {});
    client.on("error", () => {});
    client.pipe(node).pipe(client);
    tunnel.sockets.push(client, node);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close();
    tunnel.sockets.forEach((socket) => socket.destroy());
  });
  tunnel.address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return tunnel;
}

test("each kind of removal reaches the copies of another client", async (t) => {
  const reader = connectNear(t);
  const writer = connectNear(t);
  const removals = {
    key: () => writer.remove("é key"),
    tag: () => writer.removeTags(["near"]),
    prefix: () => writer.removePrefix("é p"),
    set: () => writer.set("é set", "new"),
    own: () => reader.remove("é own"),
  };
  for (const [name, remove] of Object.entries(removals)) {
    await borrow(reader, `é ${name}`, "old", { tags: ["near"] });
    await remove();
    assert.notEqual(await reader.getIfCached(`é ${name}`), "old", name);
    assert.equal(await reader.getOrLoad(`é ${name}`, () => "new"), "new", name);
  }
});

test("a removal succeeds while the event loop is blocked, and the next read does not get the old value", async (t) => {
  const group = connectNear(t);
  await borrow(group, "blocked", "old");
  execFileSync(process.execPath, script(`await group.remove("blocked");`));
  // Neither a timer nor a socket has had its turn since.
  const reads = [group.getIfCached("blocked"), group.getOrLoad("blocked", () => "new")];
  assert.ok(!(await Promise.all(reads)).includes("old"));
  await borrow(group, "blocked", "new");
});

test("a client that is cut off serves no copy after a removal", async (t) => {
  const tunnel = await startTunnel(t);
  const group = connectNear(t, [tunnel.address]);
  await borrow(group, "cut off", "old");
  tunnel.sockets.forEach((socket) => socket.pause());
  await connectNear(t).remove("cut off");
  const read = group.getOrLoad("cut off", () => "new");
  tunnel.sockets.forEach((socket) => socket.resume());
  assert.equal(await read, "new");
});

test("copies outlast their stream and their connection, and are still invalidated", async (t) => {
  const tunnel = await startTunnel(t);
  const group = connectNear(t, [tunnel.address]);
  const keys = Array.from({ length: 30 }, (_, index) => `resumed ${index}`);
  // A node lends only the keys that it has cached itself, and getIfCached asks for no loan.
  const lent = () => times(keys.length, (index) => isNear(group, () => group.getIfCached(keys[index] ?? "")));
  await waitUntil(async () => {
    await Promise.all(keys.map((key) => group.getOrLoad(key, () => "old")));
    return (await lent()).includes(true);
  });

  // So many bytes make the client replace its stream.
  await group.getOrLoad("resumed large", () => "v".repeat(600_000), { ttlMs: 0 });
  await waitUntil(async () => (await lent()).includes(true));

  tunnel.sockets.splice(0).forEach((socket) => socket.destroy());
  await waitUntil(() => tunnel.sockets.length > 0);
  await waitUntil(async () => (await lent()).includes(true));
  await connectNear(t).removePrefix("resumed ");
  assert.deepEqual(new Set(await Promise.all(keys.map((key) => group.getIfCached(key)))), new Set([undefined]));
});

test("a caller that changes its result changes no other", async (t) => {
  const group = connectNear(t);
  const codec: Codec<Uint8Array> = { contentType: "a/b", encode: (value) => value, decode: (bytes) => bytes };
  await borrow(group, "changed", { list: [1] });
  await borrow<Uint8Array>(group, "changed bytes", Buffer.from([1]), { codec });
  for (let round = 0; round < 2; round++) {
    const object = await group.getOrLoad<{ list: number[] }>("changed", mustNotRun);
    const bytes = await group.getOrLoad("changed bytes", mustNotRun, { codec });
    assert.deepEqual([object, [...bytes]], [{ list: [1] }, [1]]);
    object.list.push(2);
    bytes.fill(2);
  }
});

test("a copy is served neither for another version nor after its TTL", async (t) => {
  const group = connectNear(t);
  await borrow(group, "versions", "first", { version: 1, ttlMs: 600_000 });
  assert.equal(await group.getOrLoad("versions", () => "second", { version: 2 }), "second");

  await borrow(group, "expiring", "old", { ttlMs: 500 });
  await waitUntil(async () => (await group.getIfCached("expiring")) === undefined);
});

test("a loop of near hits lets the process do other work", async (t) => {
  const group = connectNear(t);
  await borrow(group, "loop", 1);
  let hasTurned = false;
  setImmediate(() => (hasTurned = true));
  await group.getOrLoad("loop", mustNotRun);
  assert.ok(hasTurned);
});

test("near hits and other reads of one tick end in one tick", async (t) => {
  const group = connectNear(t);
  await borrow(group, "page near", 1);
  await group.set("page far", 1);
  // On a busy host, the node's answer can be too late.
  await waitUntil(async () => {
    let hasFar = false;
    const far = group.getIfCached("page far").then(() => (hasFar = true));
    const wasNear = await isNear(group, () => group.getOrLoad("page near", mustNotRun));
    await new Promise((resolve) => process.nextTick(resolve));
    const isTogether = hasFar;
    await far;
    return wasNear && isTogether;
  });
});

test("nearCacheBytes limits the copies, and 0 turns them off", async (t) => {
  const small = connectNear(t, ring.addresses, { nearCacheBytes: 25_000 });
  const off = connectNear(t, ring.addresses, { nearCacheBytes: 0 });
  for (let index = 0; index < 5; index++) {
    await borrow(small, `sized ${index}`, "v".repeat(10_000));
    await off.getOrLoad(`sized ${index}`, mustNotRun);
    await off.getOrLoad(`sized ${index}`, mustNotRun);
  }
  const before = small.stats().nearHits;
  await times(5, (index) => small.getIfCached(`sized ${index}`));
  assert.ok(small.stats().nearHits - before <= 2);
  assert.equal(off.stats().nearHits, 0);
  assert.throws(() => new Client("cache:8080", { nearCacheBytes: -1 }), /nearCacheBytes must be an integer/);
});

async function hitsAtNodes(): Promise<number> {
  const pages = await times(3, async (index) =>
    (await fetch(`http://${ring.ips[index]}:${ADMIN_PORT}/metrics`)).text(),
  );
  return pages.reduce(
    (sum, page) => sum + Number(/^groupcache_hits_total\{group="counted"\} (\d+)/m.exec(page)?.[1]),
    0,
  );
}

test("a process with copies exits by itself, and releases its lease with its last hits", async () => {
  const code = `
    while (group.stats().nearHits < 100) await group.getOrLoad("exit", () => 1);
    console.log(group.stats().hits);`;
  const { stdout } = await promisify(execFile)(process.execPath, script(code, "counted"));
  await waitUntil(async () => (await hitsAtNodes()) >= Number(stdout));
});
