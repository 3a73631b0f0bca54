// Compiles the package as ES modules, and converts those to CommonJS. Its arguments go to tsc.

import { execFileSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { argv, execPath } from "node:process";

import protobuf from "protobufjs";
import ts from "typescript";

/** The parts of gRPC's error details that the client reads. */
const STATUS = `
  syntax = "proto3";
  package google.rpc;
  message Status { repeated Any details = 3; }
  message Any { string type_url = 1; bytes value = 2; }
  message ErrorInfo { string reason = 1; }`;

function descriptors() {
  const root = protobuf.parse(STATUS).root;
  root.resolvePath = (_, name) => `../../proto/proto/${name}`;
  return JSON.stringify(root.loadSync("groupcache/v1/session.proto").toJSON(), (_, type) => withoutOneofs(type));
}

/** For each member of a oneof that it decodes, protobufjs deletes all others, which is slow. The wire is the same. */
function withoutOneofs(type) {
  for (const name of Object.values(type?.oneofs ?? {}).flatMap(({ oneof }) => oneof)) {
    type.fields[name].options = { features: { field_presence: "EXPLICIT" } };
  }
  return type?.oneofs ? { ...type, oneofs: undefined } : type;
}

rmSync("dist", { recursive: true, force: true });
const tsc = createRequire(import.meta.url).resolve("typescript/bin/tsc");
execFileSync(execPath, [tsc, "--outDir", "dist/esm", ...argv.slice(2)], { stdio: "inherit" });
writeFileSync("dist/esm/package.json", JSON.stringify({ type: "module" }));
writeFileSync("dist/esm/descriptors.js", `export const DESCRIPTORS = ${descriptors()};\n`);

// The declarations are the same for both. A second run of tsc would double the time of the build.
cpSync("dist/esm", "dist/cjs", { recursive: true });
writeFileSync("dist/cjs/package.json", JSON.stringify({ type: "commonjs" }));
const options = { module: ts.ModuleKind.CommonJS, target: ts.ScriptTarget.ES2022 };
for (const name of readdirSync("dist/cjs").filter((name) => name.endsWith(".js"))) {
  writeFileSync(`dist/cjs/${name}`, ts.transpile(readFileSync(`dist/esm/${name}`, "utf8"), options));
}
