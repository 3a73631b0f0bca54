// The package inside a test runner, which has its own built-in types and fake timers.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test } from "node:test";
import { createContext, runInContext, runInNewContext } from "node:vm";

import type { Client } from "groupcache-client";

import { connect, PATIENT } from "./ring.js";
import { ring } from "./shared-ring.js";
import { mustNotRun, waitUntil } from "./waiting.js";

/** Loads the package as Jest does. Its sandbox has no timers at all, and `nextTick` never calls back. */
function loadInSandbox() {
  const on = () => ({ on, off: on });
  const sandbox = createContext({ Buffer, TextDecoder, URL, process: { nextTick() {}, on, off: on } });
  const modules = new Map<string, object>();
  function load(name: string): unknown {
    if (!name.startsWith("./")) {
      return createRequire(import.meta.url)(name);
    }
    if (!modules.has(name)) {
      modules.set(name, {});
      const code = readFileSync(new URL(`../dist/cjs/${name}`, import.meta.url), "utf8");
      runInContext(`(exports, require) => {${code}\n}`, sandbox)(modules.get(name), load);
    }
    return modules.get(name);
  }
  return { sandbox, exported: load("./index.js") as { Client: typeof Client } };
}

test("reads work in a sandbox with fake timers, and cache its dates and the data of Node.js", async () => {
  const { sandbox, exported } = loadInSandbox();
  const warnings: string[] = [];
  const client = new exported.Client(ring.addresses, { ...PATIENT, onWarning: (message) => warnings.push(message) });
  const group = client.group("files");
  const fakeDate = `Date = class extends Date {
    constructor(time) {
      super(time);
      Object.defineProperty(this, "constructor", { value: Object.getPrototypeOf(Date) });
    }
  }; new Date(5)`;
  const value = [
    runInContext(fakeDate, sandbox),
    { a: [new Date(1), new Map([[1, 2]]), new Set([3])] },
    new Uint8Array(1),
  ];
  await Promise.all([group.getOrLoad("sandbox", () => value), group.getOrLoad("beside it", () => 1)]);
  assert.deepEqual(structuredClone(await group.getOrLoad("sandbox", mustNotRun)), structuredClone(value));
  const near = client.group("near");
  await waitUntil(async () => (await near.getOrLoad("sandbox", () => true)) && near.stats().nearHits > 0);
  await client.close();
  assert.equal(warnings.length, 0);

  const unreachable = new exported.Client(`${ring.ips[0]}:1`, { fallback: false, onWarning() {} }).group("files");
  await assert.rejects(unreachable.getOrLoad("sandbox", mustNotRun), /ECONNREFUSED/);
});

test("subclasses and imitations of built-in types in another realm are not plain data", async () => {
  const { group } = connect(ring.addresses);
  const sources = [
    ...["new (class Map extends globalThis.Map {})()", "new (class extends Date {})()", "new (function Object() {})()"],
    ...["Object.create({ constructor: Object })", "Object.assign(new Uint8Array(1), { name: 1 })", "/a/"],
  ];
  for (const source of sources) {
    await group.getOrLoad(source, () => runInNewContext(source));
  }
  assert.equal(group.stats().uncacheable, sources.length);
});
