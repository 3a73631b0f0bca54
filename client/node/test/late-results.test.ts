// Functions that outlast the group's load timeout.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";

import type { Group } from "groupcache-client";

import { Proxy } from "./proxy.js";
import { connect } from "./ring.js";
import { ring } from "./shared-ring.js";
import { HeldLoad, mustNotRun, waitUntil } from "./waiting.js";

const other = connect(ring.addresses, {}, "impatient").group;

/** Starts the function of a load, and waits until that has timed out. The returned function ends it. */
async function outlastLoad(group: Group): Promise<{ key: string; finish: () => Promise<void> }> {
  for (;;) {
    const key = randomUUID();
    const held = new HeldLoad<string>();
    const { loads } = group.stats();
    const call = group.getOrLoad(key, held.load, { tags: [key] });
    await held.started();
    // On a busy host, the load can time out before a caller is asked.
    if (group.stats().loads > loads) {
      assert.equal(await other.getOrLoad(key, () => "own", { ttlMs: 0 }), "own", "a waiting caller is released");
      async function finish(): Promise<void> {
        held.finish("late");
        assert.equal(await call, "late");
      }
      return { key, finish };
    }
  }
}

async function waitUntilCachedOrLost(group: Group, key: string): Promise<void> {
  await waitUntil(async () => group.stats().lostResults > 0 || (await other.getIfCached(key)) !== undefined);
}

/** Returns whether the result of a function that outlasts its load is cached. */
async function isCachedLate(group: Group, meanwhile: (key: string) => Promise<unknown>): Promise<boolean> {
  const { key, finish } = await outlastLoad(group);
  await meanwhile(key);
  await finish();
  await waitUntilCachedOrLost(group, key);
  return group.stats().lostResults === 0 && (await other.getOrLoad(key, mustNotRun)) === "late";
}

/** On a busy host, the new attempts can expire too, so the test is repeated. */
async function assertCached(meanwhile: (key: string) => Promise<unknown>): Promise<void> {
  await waitUntil(() => isCachedLate(connect(ring.addresses, {}, "impatient").group, meanwhile));
}

test("a late result is cached, although other keys were removed meanwhile", async () => {
  await assertCached(() => other.remove("unrelated"));
});

test("a late result is cached after the next caller's load has timed out too", async () => {
  await assertCached((key) => {
    const next = new HeldLoad<string>();
    void other.getOrLoad(key, next.load);
    return next.started();
  });
});

test("a late result takes a third attempt if its second has expired too", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  let results = 0;
  proxy.handle = async (request) => {
    if (String(request.result?.value).includes("late") && ++results === 1) {
      // Waiting for the timeout would race with the owner's timer, so this ends the attempt instead.
      request.result = { attemptId: request.result?.attemptId ?? 0, declined: {} };
    }
    return proxy.forward(request);
  };
  await waitUntil(async () => {
    results = 0;
    const { group } = connect(proxy.address, {}, "impatient");
    return (await isCachedLate(group, async () => {})) && results > 1;
  });
});

test("a late result is not cached at a node that does not state the age that it allows", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = async (request) => {
    const response = await proxy.forward(request);
    if (response.load !== undefined) {
      Reflect.deleteProperty(response.load.attempts[0], "maxViewAgeMs");
    }
    return response;
  };
  // On a busy host, the first attempt may still be valid, or the Get of a new one may fail, so the test is repeated.
  await waitUntil(async () => {
    const { group, warnings } = connect(proxy.address, {}, "impatient");
    const { key, finish } = await outlastLoad(group);
    const gets = proxy.gets().length;
    await finish();
    await waitUntilCachedOrLost(group, key);
    if (proxy.gets().length === gets) {
      return false;
    }
    assert.equal(await other.getIfCached(key), undefined);
    return /loadTimeoutMilliseconds.*own key/.test(String(warnings));
  });
});

test("a late result is not cached if its key, a prefix or its tag was removed meanwhile", async () => {
  const removals = [
    (key: string) => other.remove(key),
    (key: string) => other.removePrefix(key.slice(0, 8)),
    (key: string) => other.removeTags([key]),
  ];
  for (const remove of removals) {
    const { group } = connect(ring.addresses, {}, "impatient");
    const { key, finish } = await outlastLoad(group);
    await remove(key);
    await finish();
    await waitUntil(() => group.stats().lostResults === 1);
    assert.equal(await other.getOrLoad(key, () => "new"), "new");
  }
});
