// During a deploy, processes of release 0.8, which uses HTTP/1.1, share entries and removals with those of this one.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";

import type { Client } from "groupcache-client";
import ts from "typescript";

import { connect, PATIENT, scratchFolder } from "./ring.js";
import { ring } from "./shared-ring.js";
import { HeldLoad, mustNotRun } from "./waiting.js";

const RELEASE = "c3d8d152b8d2fd4d4b802912649232c067350553";

function buildRelease(): typeof Client {
  const folder = scratchFolder();
  const cwd = new URL("../../..", import.meta.url);
  const input = execFileSync("git", ["archive", `${RELEASE}:client/node/src`], { cwd });
  execFileSync("tar", ["-x", "-C", folder], { input });
  const options = { module: ts.ModuleKind.CommonJS, target: ts.ScriptTarget.ES2022 };
  for (const file of readdirSync(folder).map((name) => join(folder, name))) {
    writeFileSync(file.replace(/ts$/, "js"), ts.transpile(readFileSync(file, "utf8"), options));
  }
  return createRequire(import.meta.url)(join(folder, "index.js")).Client;
}

test("processes of release 0.8 share entries, loads and removals with those of this one", async () => {
  const oldOptions = { ...PATIENT, renewMs: PATIENT.nodeTimeoutMs };
  const old = new (buildRelease())(ring.addresses, oldOptions);
  const { client } = connect(ring.addresses);
  for (const [name, first, second] of [["old", old, client] as const, ["new", client, old] as const]) {
    let state = 0;
    const load = (id: object) => ({ id, state, since: new Date(1), bytes: Buffer.from("é") });
    const options = { version: 2, tags: [`équipe ${name}`] };
    const loading = first.group("files").wrap(`release-${name}`, load, options);
    const other = second.group("files");
    const reading = other.wrap<[object], unknown>(`release-${name}`, mustNotRun, options);
    const id = { name: "é😀 /?", number: 1 };
    for (const remove of [() => reading.remove(id), () => reading.removeAll(), () => other.removeTags(options.tags)]) {
      assert.deepEqual([await loading(id), await reading(id)], [load(id), load(id)]);
      state++;
      await remove();
    }
    assert.deepEqual(await loading(id), load(id));

    const held = new HeldLoad<string>();
    const holder = first.group("files").getOrLoad(`release ${name}`, held.load);
    await held.started();
    const waiter = other.getOrLoad(`release ${name}`, mustNotRun);
    held.finish("value");
    assert.deepEqual([await holder, await waiter], ["value", "value"]);

    await first.cacheManager("files").set(`release ${name}`, { a: 1 }, 60_000);
    assert.deepEqual(await second.cacheManager("files").get(`release ${name}`), { a: 1 });
    await second.cacheManager("files").del(`release ${name}`);
    assert.equal(await first.cacheManager("files").get(`release ${name}`), undefined);
  }
});
