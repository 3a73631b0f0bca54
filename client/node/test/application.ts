// One process of an application. Its parent tells it what to call, and is also its source of data.

import { existsSync } from "node:fs";

import { Client, type ClientOptions, type Stats } from "groupcache-client";

export type Removal = "key" | "tag" | "all";

export type Command =
  | { type: "read" | "wrap" | "del"; id: number; key: string }
  | { type: "remove"; id: number; key: string; removal: Removal }
  | { type: "stats"; id: number }
  | { type: "loaded"; id: number; value: string }
  | { type: "block"; untilFileExists: string };

export type Message = { type: "done"; id: number; result?: string | Stats } | { type: "load"; id: number; key: string };

const [address = "", options = "", groupName = ""] = process.argv.slice(2);
const client = new Client(address, { ...(JSON.parse(options) as ClientOptions), onWarning() {} });
const group = client.group(groupName);
const cache = client.cacheManager("files");
const loads: ((value: string) => void)[] = [];
const read = group.wrap("read", load, { tags: (_, key) => [`tag of ${key}`] });

function send(message: Message): void {
  process.send?.(message);
}

function load(key: string): Promise<string> {
  return new Promise((resolve) => send({ type: "load", id: loads.push(resolve) - 1, key }));
}

function remove(key: string, removal: Removal): Promise<void> {
  switch (removal) {
    case "key":
      return read.remove(key);
    case "tag":
      return group.removeTags([`tag of ${key}`]);
    case "all":
      return read.removeAll();
  }
}

process.on("message", async (command: Command) => {
  switch (command.type) {
    case "read":
      return send({ type: "done", id: command.id, result: await read(command.key) });
    case "remove":
      await remove(command.key, command.removal);
      return send({ type: "done", id: command.id });
    case "wrap":
      return send({ type: "done", id: command.id, result: await cache.wrap(command.key, () => load(command.key)) });
    case "del":
      await cache.del(command.key);
      return send({ type: "done", id: command.id });
    case "stats":
      return send({ type: "done", id: command.id, result: group.stats() });
    case "loaded":
      return loads[command.id]?.(command.value);
    case "block":
      while (!existsSync(command.untilFileExists)) {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
      }
  }
});
process.on("disconnect", () => process.exit());
