// The rules of lending.proto, with a scripted node.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { LeaseKeeper } from "../dist/esm/lease-keeper.js";
import { type GetResponse, type LeaseRequest, type LeaseResponse, SESSION } from "../dist/esm/messages.js";
import { Moment } from "../dist/esm/moment.js";
import { NearCache } from "../dist/esm/near-cache.js";
import type { Session } from "../dist/esm/session.js";
import { waitUntil } from "./waiting.js";

const RENEWAL = { leaseMs: 900, nextHeartbeatMs: 60_000 };

/** As it is after the wire, with its defaults. */
function received(response: object) {
  return SESSION.response.decode(SESSION.response.encode(response as never).finish());
}

/** A client with a valid lease. Its clocks stand still until a test moves them. */
class Borrower {
  monotonic = 0;
  wall = 0;
  sent: LeaseRequest[] = [];
  session = this.#newSession();
  readonly cache = new NearCache(1 << 20);
  readonly keeper = new LeaseKeeper(this.cache, () => (this.session = this.#newSession()));

  constructor(t: TestContext, renewal = RENEWAL) {
    t.mock.method(performance, "now", () => this.monotonic);
    t.mock.method(Date, "now", () => this.wall);
    t.after(() => this.keeper.close());
    this.keeper.borrow(this.session, "group", "key");
    this.receive({ leaseId: Buffer.from("first"), renewal });
  }

  receive(lease: object, session = this.session): void {
    this.keeper.handle(session, received({ lease }).lease as LeaseResponse);
  }

  invalidate(sequence: number, fields: object): void {
    this.receive({ invalidations: [{ sequence, group: "group", ...fields }] });
  }

  lend(key: string, loan: object, session = this.session): void {
    const { answers, lease } = received({ answers: [{ get: { value: Buffer.from("v") } }], lease: { loans: [loan] } });
    const call = { group: "group", key, sent: new Moment() };
    this.keeper.store(session, call, answers[0]?.get as GetResponse, lease?.loans[0] ?? assert.fail());
  }

  served(...keys: string[]): string[] {
    return keys.filter((key) => this.cache.find("group", key) !== undefined);
  }

  /** Returns the former stream. */
  async cut(): Promise<Session> {
    const former = this.session;
    this.keeper.leave(former);
    await Promise.resolve();
    return former;
  }

  #newSession(): Session {
    const session = { sendLease: (lease: LeaseRequest) => this.sent.push(lease), retire() {}, async probe() {} };
    return session as unknown as Session;
  }
}

for (const clock of ["monotonic", "wall"] as const) {
  test(`a lease and a loan end by the ${clock} clock alone`, (t) => {
    const client = new Borrower(t);
    client.lend("brief", { sequence: 1, ttlMs: 100 });
    client.lend("lasting", { sequence: 1 });
    const served = [99, 100, 899, 900].map((now) => {
      client[clock] = now;
      return client.served("brief", "lasting").length;
    });
    assert.deepEqual(served, [2, 1, 1, 0]);
  });
}

test("a renewal counts from its heartbeat, and revives only the copies that were not invalidated", async (t) => {
  const client = new Borrower(t, { leaseMs: 900, nextHeartbeatMs: 1 });
  client.lend("kept", { sequence: 1 });
  client.lend("removed", { sequence: 1 });
  client.monotonic = 1000;
  await waitUntil(() => client.sent.length === 2);
  client.monotonic = 1899;
  assert.deepEqual(client.served("kept", "removed"), []);
  client.receive({
    renewal: RENEWAL,
    invalidations: [{ sequence: 2, group: "group", keys: [Buffer.from("removed")] }],
  });
  assert.deepEqual(client.served("kept", "removed"), ["kept"]);
  assert.equal(client.sent.at(-1)?.acknowledged?.toNumber(), 2);
  client.monotonic = 1900;
  assert.deepEqual(client.served("kept"), []);
});

test("an idle lease sends no heartbeats until a read finds a copy", async (t) => {
  const client = new Borrower(t, { leaseMs: 900, nextHeartbeatMs: 1 });
  client.lend("key", { sequence: 1 });
  client.monotonic = 3000;
  await waitUntil(() => client.sent.length === 2);
  client.receive({ renewal: { leaseMs: 900, nextHeartbeatMs: 1 } });
  client.monotonic = 6000;
  // Timers fire in the order of their deadlines.
  await new Promise((resolve) => setTimeout(resolve, 5));
  assert.equal(client.sent.length, 2);
  assert.deepEqual([client.served("key"), client.sent[2]?.heartbeat], [[], true]);
});

test("an answer that an invalidation has overtaken is not stored", (t) => {
  const client = new Borrower(t);
  client.invalidate(5, { keys: [Buffer.from("overtaken")] });
  client.lend("overtaken", { sequence: 4 });
  client.lend("later", { sequence: 5 });
  assert.deepEqual(client.served("overtaken", "later"), ["later"]);
});

test("each kind of invalidation covers its copies, and no others", (t) => {
  const client = new Borrower(t);
  const keys = ["recalled", "tagged", "é", "other"];
  keys.forEach((key, index) => client.lend(key, { sequence: index + 1, tags: [key] }));
  client.invalidate(10, { group: "", recallBelow: 2 });
  assert.deepEqual(client.served(...keys), keys.slice(1));
  client.invalidate(11, { tags: ["tagged"] });
  assert.deepEqual(client.served(...keys), keys.slice(2));
  client.invalidate(12, { prefixes: [Buffer.from("é").subarray(0, 1)] });
  client.invalidate(13, { group: "another", wholeGroup: true });
  assert.deepEqual(client.served(...keys), keys.slice(3));
  client.invalidate(14, { wholeGroup: true });
  client.lend("tagged", { sequence: 14, tags: ["tagged"] });
  assert.deepEqual(client.served(...keys), ["tagged"]);
});

test("neither a flood of invalidations nor their repetition brings a copy back", (t) => {
  const client = new Borrower(t);
  client.lend("flooded", { sequence: 1, tags: ["first"] });
  client.invalidate(2, { tags: ["first"] });
  client.invalidate(3, { tags: Array.from({ length: 10_000 }, (_, index) => `tag ${index}`) });
  assert.deepEqual(client.served("flooded"), []);

  client.invalidate(4, { tags: ["again"] });
  client.lend("repeated", { sequence: 4, tags: ["again"] });
  client.invalidate(5, { tags: ["again"] });
  client.invalidate(4, { tags: ["again"] });
  assert.deepEqual(client.served("repeated"), []);
});

test("a lease moves to a new stream at once, and the old one no longer counts", async (t) => {
  const client = new Borrower(t);
  client.lend("key", { sequence: 1 });
  const former = await client.cut();
  assert.deepEqual(client.sent.at(-1)?.resume, { leaseId: new Uint8Array(Buffer.from("first")), attempt: 1 });
  client.receive({ leaseId: Buffer.from("first"), renewal: RENEWAL }, former);
  assert.deepEqual(client.served("key"), []);
  client.receive({ leaseId: Buffer.from("first"), renewal: RENEWAL });
  client.lend("late", { sequence: 2 }, former);
  assert.deepEqual(client.served("key", "late"), ["key"]);
});

test("a lease with another id does not cover the old copies", async (t) => {
  const client = new Borrower(t);
  client.lend("old", { sequence: 9 });
  await client.cut();
  client.receive({ leaseId: Buffer.from("second"), renewal: RENEWAL });
  client.lend("new", { sequence: 1 });
  assert.deepEqual(client.served("old", "new"), ["new"]);
});

test("a node that does not answer is not dialed again for the lease", async (t) => {
  const client = new Borrower(t);
  await client.cut();
  assert.equal(await client.cut(), client.session);
});

test("no copy is served after the release", async (t) => {
  const client = new Borrower(t);
  client.lend("key", { sequence: 1 });
  void client.keeper.close();
  client.receive({ renewal: RENEWAL });
  assert.deepEqual([client.sent.at(-1)?.release, client.served("key")], [true, []]);
});
