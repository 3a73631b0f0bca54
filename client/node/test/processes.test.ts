// The two promises, with two application processes and three nodes: one load, and a removal that holds.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { Application } from "./application-process.js";
import { Proxy } from "./proxy.js";
import { scratchFolder } from "./ring.js";
import { ring } from "./shared-ring.js";
import { HeldLoad, mustNotRun, times, waitUntil } from "./waiting.js";

test("100 callers cause one load", async (t) => {
  const proxies = await times(2, (index) => Proxy.start(t, ring.address(index)));
  const applications = proxies.map((proxy) => new Application(t, [proxy.address]));
  const held = new HeldLoad<string>();
  applications.forEach((application) => (application.source = held.load));
  const values = Promise.all(applications.map((application) => times(50, () => application.read("cold"))));
  await waitUntil(() => held.runs > 0 && proxies.every((proxy) => proxy.gets().length > 0));
  held.finish("value");
  assert.deepEqual((await values).flat(), Array(100).fill("value"));
  assert.equal(held.runs, 1);
});

test("no old value returns after a removal, and the new one is cached", async (t) => {
  const reader = new Application(t, ring.addresses);
  const writer = new Application(t, ring.addresses);
  writer.source = mustNotRun;
  for (const removal of ["key", "tag", "all"] as const) {
    for (let round = 0; round < 20; round++) {
      const key = `${removal} ${round}`;
      const slow = new HeldLoad<string>();
      reader.source = slow.load;
      const earlier = reader.read(key);
      await slow.started();
      await writer.remove(key, removal);
      reader.source = () => "new";
      const later = reader.read(key);
      // The old load ends after the new one, or while the later call waits. Nodes learn its tags only when it ends.
      if (removal === "key" && round % 4 === 0) {
        await later;
      }
      slow.finish("old");
      assert.deepEqual([await earlier, await later, await writer.read(key)], ["old", "new", "new"], key);
    }
  }
});

test("a load passes on when its process is killed", async (t) => {
  const holder = new Application(t, ring.addresses);
  const waiter = new Application(t, ring.addresses);
  const held = new HeldLoad<string>();
  holder.source = held.load;
  void holder.read("killed");
  await held.started();
  const next = waiter.read("killed");
  holder.kill();
  await waitUntil(async () => (await waiter.stats()).loads === 1);
  assert.equal(await next, "killed");
});

test("a blocked event loop holds a key until the load timeout, and its result then replaces no other", async (t) => {
  const holder = new Application(t, ring.addresses, {}, "brief");
  const waiter = new Application(t, ring.addresses, {}, "brief");
  const held = new HeldLoad<string>();
  holder.source = held.load;
  const blocked = holder.read("blocked");
  await held.started();
  const file = join(scratchFolder(), "continue");
  holder.blockEventLoop(file);
  await waitUntil(async () => {
    assert.equal(await waiter.read("blocked"), "blocked");
    return (await waiter.stats()).hits > 0;
  });
  writeFileSync(file, "");
  held.finish("late");
  assert.deepEqual([await blocked, await holder.read("blocked")], ["late", "blocked"]);
  await waitUntil(async () => (await holder.stats()).lostResults === 1);
});
