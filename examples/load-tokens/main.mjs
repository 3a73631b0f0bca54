// Reads a file through the cache, or invalidates it: node main.mjs GROUP_URL get|remove FILE

import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";

import { getOrLoad, remove } from "./cache.mjs";

const [group, command, file] = process.argv.slice(2);
if (command === "remove") {
  await remove(group, file);
} else {
  const text = await getOrLoad(group, file, async (path) => (existsSync(path) ? readFile(path, "utf8") : null));
  console.log(text ?? "not found");
}
