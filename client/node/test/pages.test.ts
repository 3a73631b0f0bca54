// Reads that start in one tick end in one tick, as a DataLoader needs.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test, type TestContext } from "node:test";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";

import { SameTick } from "../dist/esm/same-tick.js";
import { never } from "./proxy.js";
import { connect } from "./ring.js";
import { ring } from "./shared-ring.js";
import { HeldLoad, mustNotRun, times, waitUntil } from "./waiting.js";

/** Makes one query for the calls of each tick. */
class DataLoader {
  queries = 0;
  #query: Promise<void> | undefined;

  load(): Promise<void> {
    this.#query ??= this.#dispatch();
    return this.#query;
  }

  async #dispatch(): Promise<void> {
    await Promise.resolve();
    await new Promise((resolve) => process.nextTick(resolve));
    this.#query = undefined;
    this.queries++;
  }
}

test("a page keeps its batches in its functions, after its misses and after its hits", async () => {
  const { group } = connect(ring.addresses);
  const fewest = [Infinity, Infinity, Infinity];
  // On a busy host, the answers of a page can be far apart.
  await waitUntil(async () => {
    const page = randomUUID();
    const loaders = [new DataLoader(), new DataLoader(), new DataLoader()] as const;
    await times(12, (index) => group.getOrLoad(page + index, () => loaders[0].load()).then(() => loaders[1].load()));
    await times(12, (index) => group.getOrLoad(page + index, mustNotRun).then(() => loaders[2].load()));
    loaders.forEach((loader, index) => (fewest[index] = Math.min(fewest[index] ?? 0, loader.queries)));
    return fewest.every((queries) => queries <= 2);
  });
});

test("a read that waits for a load does not hold up the others of its tick", async () => {
  const { group } = connect(ring.addresses);
  const held = new HeldLoad<string>();
  const holder = connect(ring.addresses).group.getOrLoad("slow of page", held.load);
  await held.started();
  const slow = group.getOrLoad("slow of page", mustNotRun);
  held.finish(await group.getOrLoad("fast of page", () => "value"));
  assert.deepEqual([await holder, await slow], ["value", "value"]);
});

test("a request does not wait for those of an earlier tick", async () => {
  const sameTick = new SameTick("gets");
  void sameTick.join(never());
  await nextTurn();
  assert.equal(await Promise.race([sameTick.join(Promise.resolve("answer")), nextTurn("held")]), "answer");
});

test("answers that keep arriving are held for 250 ms, even if the process pauses between them", async (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const sameTick = new SameTick("gets");
  const requests = Array.from({ length: 5 }, () => new HeldLoad<void>());
  let answered = 0;
  requests.forEach((request) => void sameTick.join(request.load()).then(() => answered++));
  await nextTurn();
  const seen = [];
  for (const request of requests.slice(0, 4)) {
    request.finish();
    await Promise.resolve().then().then();
    // The next answer comes in the same turn as the timer that has become due, but after it.
    const next = new Promise((resolve) => setTimeout(resolve, 10));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 15);
    await next;
    seen.push(answered);
    now += 100;
  }
  assert.deepEqual(seen, [0, 0, 0, 4]);
});

/** Whether the first of two answers is still held 20 ms after it has arrived, `elapsedMs` after their start. */
async function isHeld(t: TestContext, sameTick: SameTick, elapsedMs: number): Promise<boolean> {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const first = new HeldLoad<boolean>();
  const answer = sameTick.join(first.load());
  void sameTick.join(never());
  await nextTurn();
  now = elapsedMs;
  first.finish(false);
  await nextTurn();
  // Timers fire in the order of their deadlines, however late the process runs.
  const result = await Promise.race([answer, sleep(20).then(() => nextTurn(true))]);
  await answer;
  return result;
}

test("a short silence releases the Gets that were fast", async (t) => {
  assert.equal(await isHeld(t, new SameTick("gets"), 1), false);
});

test("a pause of a node does not split a page that has already taken longer", async (t) => {
  assert.equal(await isHeld(t, new SameTick("gets"), 100), true);
});

test("a pause of a node does not split the results of a page", async (t) => {
  assert.equal(await isHeld(t, new SameTick("results"), 1), true);
});
