// Installs the package outside the repository, and runs the first example of its page there.
// GROUPCACHE_PACKAGE names a tarball or a Git URL to install. The default is a tarball of the current build.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { PATIENT, scratchFolder } from "./ring.js";
import { ring } from "./shared-ring.js";

const PACKAGE = fileURLToPath(new URL("..", import.meta.url));

/** It is checked without the types of Node.js, which the package must not need. */
const TYPED_USE = `
import { asJson, CacheError, Client } from "groupcache-client";
declare global { interface AbortSignal {} }
const length = new Client("cache:8080").group("files").wrap("length", async (text: string) => text.length);
export const result: Promise<number> = length("a");
export const code: string = new CacheError("invalid", "").code;
// @ts-expect-error: the arguments keep their types.
length.remove(1);
declare class User { name: string; since: Date | null; friends: User[]; extra: any; save(): void }
declare const users: Promise<User[] | undefined>;
export const since: Promise<string | null | undefined> = asJson(users).then((all) => all?.[0]?.friends[0]?.since);
export const extra: Promise<number> = asJson(users).then((all) => all?.[0]?.extra);
// @ts-expect-error: JSON has no methods.
asJson(users).then((all) => all?.[0]?.save());
new Client("cache:8080").group("files").wrap("rows", (id: number) => [id], { ttlMs: (rows, id) => rows.length * id });
`;

const application = scratchFolder();

async function run(program: string, args: string[], cwd = application): Promise<string> {
  const { stdout } = await promisify(execFile)(program, args, { cwd });
  return stdout;
}

async function pack(): Promise<string> {
  const name = await run("npm", ["pack", "--silent", "--ignore-scripts", "--pack-destination", application], PACKAGE);
  return join(application, name.trim());
}

before(async () => {
  writeFileSync(join(application, "package.json"), "{}");
  // As on the page. Otherwise npm 12 refuses a Git URL.
  writeFileSync(join(application, ".npmrc"), "allow-git=root\n");
  await run("npm", [
    "install",
    "--prefer-offline",
    "--no-audit",
    "--no-fund",
    process.env.GROUPCACHE_PACKAGE ?? (await pack()),
  ]);
});

test("the first example of the page runs as an ES module and as CommonJS, and its process exits", async () => {
  const page = readFileSync(join(PACKAGE, "../../docs/node.md"), "utf8");
  const settings = `"${ring.address(0)}", ${JSON.stringify(PATIENT)}`;
  const example = page.match(/```js\n(.*?)```/s)?.[1]?.replace('"127.0.0.1:8080"', settings) ?? "";
  const expected = [...example.matchAll(/console\.log.*\/\/ (\w+)/g)].map((match) => `${match[1]}\n`).join("");
  assert.notEqual(expected, "");
  writeFileSync(join(application, "example.mjs"), example);
  assert.equal(await run(process.execPath, ["example.mjs"]), expected);

  const required = example.replace(/import (.*) from (.*);/g, "const $1 = require($2);");
  writeFileSync(join(application, "example.cjs"), `(async () => {${required.replaceAll("greeting", "other")}})();`);
  assert.equal(await run(process.execPath, ["example.cjs"]), expected);
});

test("both forms have types, and the package has no further dependencies", async () => {
  const files = ["typed.mts", "typed.cts"];
  files.forEach((file) => writeFileSync(join(application, file), TYPED_USE));
  const tsc = [join(PACKAGE, "node_modules/typescript/bin/tsc"), "--noEmit", "--strict", "--module", "node16"];
  await run(process.execPath, [...tsc, "--lib", "es2022", "--skipDefaultLibCheck", ...files]);
  const lock = JSON.parse(readFileSync(join(application, "package-lock.json"), "utf8"));
  assert.deepEqual(Object.keys(lock.packages), [
    "",
    ...["groupcache-client", "long", "lru-cache", "protobufjs", "xxhash-wasm"].map((name) => `node_modules/${name}`),
  ]);
});

test("the package has a README", () => {
  assert.match(readFileSync(join(application, "node_modules/groupcache-client/README.md"), "utf8"), /groupcache/);
});

test("an installation from Git uses the tested compiler", () => {
  const root = JSON.parse(readFileSync(join(PACKAGE, "../../package.json"), "utf8"));
  const own = JSON.parse(readFileSync(join(PACKAGE, "package.json"), "utf8"));
  assert.deepEqual({ ...own.devDependencies, ...root.devDependencies }, own.devDependencies);
});
