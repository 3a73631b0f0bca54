// Values come back exactly or are not cached, and arguments become keys without guessing.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Client, type Codec } from "groupcache-client";

import { Proxy, withFields } from "./proxy.js";
import { connect } from "./ring.js";
import { ring } from "./shared-ring.js";
import { HeldLoad, mustNotRun, times, waitUntil } from "./waiting.js";

const MEDIA_TYPE = "application/vnd.groupcache.js+json";

const JSON_CODEC: Codec<unknown> = {
  contentType: "application/json",
  encode: (value) => Buffer.from(JSON.stringify(value)),
  decode: (bytes) => JSON.parse(Buffer.from(bytes).toString()),
};

class User {
  id = 1;
}

async function put(key: string, body: string | Uint8Array, contentType = MEDIA_TYPE): Promise<void> {
  const url = `http://${ring.address(0)}/v1/groups/files/keys/${key}`;
  const response = await fetch(url, { method: "PUT", body, headers: { "content-type": contentType } });
  assert.equal(response.status, 204);
}

test("plain data comes back exactly", async () => {
  const { group, warnings } = connect(ring.addresses);
  const values = [
    ...[undefined, null, true, "", "\uFEFFé😀\0\r\n", "\uD83D", 0, -0, 0.1, 1e300, NaN, -Infinity, -(2n ** 70n)],
    ...[[], [undefined, ["Date", 0]], {}, { a: undefined, 2: "b", toJSON: 1 }, JSON.parse('{"__proto__":{"a":1}}')],
    ...[new Date(5), Buffer.from([0, 255]), new Uint8Array([1, 2, 3]).subarray(1), new Set([1, "1", [2]])],
    new Map<unknown, unknown>([[{ a: 1 }, [new Date(0), [1]]]]),
    Object.assign(Object.create(null), { a: 1n }),
  ];
  for (const [index, value] of values.entries()) {
    assert.equal(await group.getOrLoad(`exact-${index}`, () => value), value);
    assert.deepEqual(await group.getOrLoad(`exact-${index}`, mustNotRun), value);
  }
  await group.set("invalid date", new Date(NaN));
  assert.equal((await group.getOrLoad<Date>("invalid date", mustNotRun)).getTime(), NaN);
  assert.deepEqual(warnings, []);
});

test("shared objects and cycles are kept, and each caller gets its own copy", async () => {
  const { group } = connect(ring.addresses);
  const author = { since: new Date(1), posts: [] as object[] };
  author.posts.push({ author }, author.since);
  const copies = await times(3, () => group.getOrLoad("cycle", () => author));
  copies.push(...(await times(2, () => group.getOrLoad<typeof author>("cycle", mustNotRun))));
  assert.equal(new Set(copies).size, 5);
  for (const copy of copies) {
    assert.equal((copy.posts[0] as { author: object }).author, copy);
    assert.equal(copy.posts[1], copy.since);
  }
});

test("anything else is returned uncached, with one warning and a count", async () => {
  const { group, warnings } = connect(ring.addresses);
  const values = [
    ...[new User(), { users: [new User()] }, new Error("a"), /a/, () => 1, Symbol("a"), new Float64Array(1)],
    ...[new Array(2), Object.assign([1], { total: 1 }), Object.assign(new Date(), { zone: "UTC" })],
    ...[Object.assign(Buffer.alloc(1), { name: "a" }), new (class extends Map {})(), new globalThis.Proxy({}, {})],
    ...[{ [Symbol("a")]: 1 }, Object.defineProperty({}, "hidden", { value: 1 })],
    Object.defineProperty({}, "now", { get: Date.now, enumerable: true }),
    JSON.parse("[".repeat(300) + "]".repeat(300)),
    "x".repeat(9 << 20),
  ];
  for (const [index, value] of values.entries()) {
    assert.ok((await group.getOrLoad(`inexact-${index}`, () => value)) === value);
    assert.equal(await group.getOrLoad(`inexact-${index}`, () => "loaded again"), "loaded again");
  }
  assert.equal(group.stats().uncacheable, values.length);
  assert.equal(warnings.length, 1);
  assert.match(String(warnings), /getOrLoad in the group files.*an instance of User/);
});

test("after an uncacheable result, each waiting caller runs its own function", async () => {
  const holder = connect(ring.address(0)).group;
  const other = connect(ring.address(1)).group;
  const held = new HeldLoad<User>();
  const first = holder.getOrLoad("own", held.load);
  const sameBatch = times(3, () => holder.getOrLoad("own", () => new User()));
  await held.started();
  const elsewhere = times(3, () => other.getOrLoad("own", () => new User()));
  held.finish(new User());
  const users = [await first, ...(await sameBatch), ...(await elsewhere)];
  assert.equal(new Set(users).size, 7);
  assert.ok(users.every((user) => user instanceof User));
});

test("a value above the group's maxValueBytes causes a warning, and one that fits does not", async () => {
  const value = "x".repeat(1_500_000);
  const { group, warnings } = connect(ring.addresses);
  await group.getOrLoad("large and not to be stored", () => value, { ttlMs: 0 });
  assert.equal(await group.getOrLoad("too large", () => value), value);
  await group.set("too large", value);
  await group.setIfAbsent("too large", value);
  assert.equal(group.stats().uncacheable, 3);
  assert.equal(warnings.filter((warning) => /1500002 bytes.*maxValueBytes/.test(warning)).length, 3);

  // One of the nodes owns the key, and the others forward the result.
  for (const address of ring.addresses) {
    const large = connect(address, {}, "large");
    await large.group.set("fits", value);
    assert.deepEqual([(await large.group.getIfCached("fits")) === value, large.warnings], [true, []]);
  }
});

test("a forged or undecodable entry is a miss", async () => {
  const { group, warnings } = connect(ring.addresses);
  const bodies = [
    ...["", "{", "[]", "[1]", '["Function","return 1"]', '["constructor",1]', '["seen",0]', '["Map",1]'],
    ...['["Array",["seen","length"]]', '["bigint",""]', '["Date","today"]', '["Buffer","!"]', '["number","1"]'],
    ...['["NullObject",null]', '["Array",'.repeat(50_000) + "1" + "]".repeat(50_000), new Uint8Array([34, 255, 34])],
  ];
  for (const [index, body] of bodies.entries()) {
    await put(`forged-${index}`, body);
    assert.equal(await group.getOrLoad(`forged-${index}`, () => "loaded"), "loaded");
  }
  await put("foreign", "1", "text/plain");
  assert.equal(await group.getOrLoad("foreign", () => "loaded"), "loaded");
  assert.equal(group.stats().undecodable, bodies.length + 1);
  assert.equal(warnings.length, 1);

  await put("prototype", '{"__proto__":{"isAdmin":true}}');
  assert.equal((await group.getOrLoad<{ isAdmin?: true }>("prototype", mustNotRun)).isAdmin, undefined);
});

test("an entry of another version is a miss, and is replaced once it is old", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  let ageMs = 9999;
  proxy.handle = async (request) => withFields(await proxy.forward(request), { ageMs });
  const { group } = connect(proxy.address);
  await group.getOrLoad("versioned", () => "old", { version: 1 });
  assert.equal(await group.getOrLoad("versioned", () => "new", { version: 2 }), "new");
  assert.equal(await group.getOrLoad("versioned", mustNotRun, { version: 1 }), "old");
  assert.ok(proxy.requests.every((request) => request.kind !== "remove"));

  ageMs = 10_000;
  await waitUntil(async () => {
    assert.equal(await group.getOrLoad("versioned", () => "new", { version: 2 }), "new");
    return group.stats().loads > 1;
  });
});

test("a codec reads the values of other languages, and must restore its own exactly", async () => {
  const { group, warnings } = connect(ring.addresses);
  const options = { codec: JSON_CODEC };
  await put("from-go", '{"a":[1]}', "application/octet-stream");
  assert.deepEqual(await group.getOrLoad("from-go", mustNotRun, options), { a: [1] });
  assert.equal(await group.getOrLoad("from-go", () => "loaded", { ...options, version: 2 }), "loaded");
  await group.set("default encoding", [1]);
  assert.equal(await group.getOrLoad("default encoding", () => "loaded", options), "loaded");

  await group.getOrLoad("for-go", () => [1], options);
  assert.equal(await (await fetch(`http://${ring.address(0)}/v1/groups/files/keys/for-go`)).text(), "[1]");
  await group.getOrLoad("lossy", () => new Date(), options);
  assert.equal(await group.getOrLoad("lossy", () => "loaded", options), "loaded");
  assert.match(String(warnings), /does not restore it exactly/);
});

test("any text is a key, and nothing else is", async () => {
  const { group } = connect(ring.addresses);
  const keys = [".", "..", "a/../b", "b", "a b+?#%2F", "é😀", "\0\n"];
  await Promise.all(keys.map((key) => group.getOrLoad(key, () => key)));
  await group.remove(".");
  for (const key of keys) {
    assert.equal(await group.getOrLoad(key, () => "removed"), key === "." ? "removed" : key);
  }
  for (const key of ["", "\uD83D", 42, undefined, {}] as string[]) {
    await assert.rejects(group.getOrLoad(key, mustNotRun), TypeError);
    await assert.rejects(group.set(key, 1), TypeError);
    await assert.rejects(group.remove(key), TypeError);
    await assert.rejects(group.removePrefix(key), TypeError);
    await assert.rejects(group.removeTags([key]), TypeError);
  }
  await assert.rejects(group.getOrLoad("k".repeat(2000), mustNotRun), { code: "invalid", message: /key/ });
});

test("keys stay the same between releases", () => {
  const cached = connect(ring.addresses).group.wrap("user", (id: unknown, options?: unknown) => [id, options]);
  assert.equal(cached.key(42), "user(42)");
  assert.equal(
    cached.key("ada", { b: [null, true], a: new Date(0) }),
    'user("ada",{"a":"1970-01-01T00:00:00.000Z","b":[null,true]})',
  );
  assert.equal(cached.key("x".repeat(600)), "user(#lewtfACuEwpf0tX4yz2fLQ)");
});

test("similar arguments never share a result, but share their removal", async () => {
  let suffix = "old";
  const { group, warnings } = connect(ring.addresses);
  const cached = group.wrap("similar", (argument: unknown) => [argument, suffix]);
  const pairs = [
    [42, "42"],
    [7n, 7],
    [0, -0],
    [
      { a: 1, b: 2 },
      { b: 2, a: 1 },
    ],
    [{ c: 1 }, { c: 1, d: undefined }],
    [new Set([1, 2]), [1, 2]],
    [new Date(0), new Date(0).toISOString()],
  ];
  for (const [first, second] of pairs) {
    suffix = "old";
    await cached(first);
    suffix = "new";
    assert.deepEqual(await cached(second), [second, "new"]);
    assert.deepEqual(await cached(first), [first, "old"]);
    await cached.remove(second);
    assert.deepEqual(await cached(first), [first, "new"]);
  }
  assert.match(String(warnings), /the option key/);
});

test("arguments that cannot be a key are refused", async () => {
  const { group } = connect(ring.addresses);
  const cached = group.wrap("refused", (first: unknown, second: unknown) => [first, second]);
  const cycle: unknown[] = [];
  cycle.push(cycle);
  for (const argument of [new User(), { user: new User() }, () => 1, Symbol("a"), cycle, AbortSignal.abort()]) {
    const expected = { name: "TypeError", message: /^argument 2 of refused cannot be part of a key.*option key/ };
    await assert.rejects(cached(1, argument), expected);
    await assert.rejects(cached.remove(1, argument), expected);
  }
  const byId = group.wrap("byId", (id: number) => id);
  await assert.rejects(Promise.all([1].map(byId)), /as from ids.map/);
  assert.throws(() => group.wrap("a(", mustNotRun), TypeError);
});

test("the option key selects what identifies a result", async () => {
  const { group } = connect(ring.addresses);
  let loads = 0;
  const cached = group.wrap("selected", (user: User) => user.id + loads++, { key: (user) => [user.id] });
  assert.deepEqual([await cached(new User()), await cached(new User())], [1, 1]);
  await cached.remove(new User());
  assert.equal(await cached(new User()), 2);
});

test("an argument that changes after the call does not reach another key's entry", async () => {
  const { group, warnings } = connect(ring.addresses);
  const copied = group.wrap("copied", (query: { page: number }) => query.page);
  const selected = group.wrap("changed", (query: { page: number }) => query.page, { key: (query) => [query.page] });
  const query = { page: 1 };
  const calls = [copied(query), selected(query)];
  query.page = 2;
  assert.equal((await Promise.all(calls))[0], 1);
  assert.deepEqual([await copied({ page: 1 }), await selected({ page: 1 })], [1, 1]);
  assert.match(String(warnings), /^changed .* an argument was changed/);
});

test("invalid settings are refused with their cause", async () => {
  for (const address of ["", "cache", "redis://cache:1", "cache:8080/v1", "a:1,", "cache:99999", "user@cache:1"]) {
    assert.throws(() => new Client(address), { name: "TypeError", message: /address/ });
  }
  assert.throws(() => new Client("http://cache:1", { tls: {} }), /contradicts/);
  assert.throws(() => new Client("cache:1", { tls: { ca: "ca.pem" } }), /not the name of a file/);
  assert.throws(() => new Client("cache:1", { token: "tökén" }), /option token.*ASCII/);
  assert.throws(() => new Client("cache:1", { nodeTimeoutMs: Infinity }), /nodeTimeoutMs/);
  const { group } = connect(ring.addresses);
  await assert.rejects(group.getOrLoad("a", mustNotRun, { ttlMs: -1 }), /ttlMs/);
  await assert.rejects(group.getOrLoad("a", Promise.resolve() as never), /pass a function/);
  await assert.rejects(group.removeTags("tag" as never), /array/);
  await assert.rejects(connect(ring.addresses, {}, "nope").group.getOrLoad("a", mustNotRun), { code: "unknown-group" });
});
