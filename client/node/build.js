// Compiles the package as ES modules, and converts those to CommonJS.

import { execFileSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { execPath } from "node:process";

import ts from "typescript";

rmSync("dist", { recursive: true, force: true });
execFileSync(execPath, ["node_modules/typescript/bin/tsc", "--outDir", "dist/esm"], { stdio: "inherit" });
writeFileSync("dist/esm/package.json", JSON.stringify({ type: "module" }));

// The declarations are the same for both. A second run of tsc would double the time of the build.
cpSync("dist/esm", "dist/cjs", { recursive: true });
writeFileSync("dist/cjs/package.json", JSON.stringify({ type: "commonjs" }));
const options = { module: ts.ModuleKind.CommonJS, target: ts.ScriptTarget.ES2022 };
for (const name of readdirSync("dist/cjs").filter((name) => name.endsWith(".js"))) {
  writeFileSync(`dist/cjs/${name}`, ts.transpile(readFileSync(`dist/esm/${name}`, "utf8"), options));
}
