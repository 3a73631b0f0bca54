// Turns lines on the standard input into calls, for the scenarios that all clients share (e2e/drivers/README.md).

import { createInterface } from "node:readline";

import { Client, type Codec, type ValueOptions } from "groupcache-client";

const CALL_TIMEOUT_MS = 20_000;

/** With it, the other clients can read this one's values. */
const TEXT: Codec<string> = {
  contentType: "text/plain",
  encode: (value) => Buffer.from(value),
  decode: (bytes) => Buffer.from(bytes).toString(),
};

/** A function cannot say "not found", so it returns this, which is not stored. */
const MISSING = "";

const [addresses = "", name = "", nearBytes = "0"] = process.argv.slice(2);
const client = new Client(addresses, {
  fallback: false,
  nearCacheBytes: Number(nearBytes),
  loadTimeoutMs: CALL_TIMEOUT_MS,
  writeTimeoutMs: Number(process.env.WRITE_TIMEOUT_MS ?? CALL_TIMEOUT_MS),
});
const group = client.group(name);
const getters = new Map<string, (result: string) => void>();
let lastLoad = 0;

function optionsOf(key: string): ValueOptions<string> {
  return { codec: TEXT, tags: [`tag-${key}`], ttlMs: (value) => (value === MISSING ? 0 : Infinity) };
}

async function load(key: string): Promise<string> {
  const id = String(++lastLoad);
  const result = await new Promise<string>((resolve) => {
    getters.set(id, resolve);
    console.log("load", id, key);
  });
  getters.delete(id);
  if (result === "failed") {
    throw new Error("the source failed");
  }
  return result === "missing" ? MISSING : result.slice(1);
}

async function call([verb, key = "", value = "", ttl]: string[]): Promise<string[]> {
  switch (verb) {
    case "get": {
      const found = await group.getOrLoad(key, () => load(key), optionsOf(key));
      return [found === MISSING ? "missing" : `=${found}`];
    }
    case "read": {
      const found = await group.getIfCached(key, { codec: TEXT });
      return [found === undefined ? "missing" : `=${found}`];
    }
    case "hits":
      return [String(group.stats().nearHits)];
    case "set":
      await group.set(key, value, optionsOf(key));
      return [];
    case "put":
      await group.set(key, value, { codec: TEXT, ttlMs: Number(ttl) || Infinity });
      return [];
    case "remove":
      await group.remove(key);
      return [];
    case "remove-canceled":
      await group.remove(key, { signal: AbortSignal.abort() }).catch(() => {});
      return [];
    case "remove-tag":
      await group.removeTags([key]);
      return [];
    case "remove-prefix":
      await group.removePrefix(key);
      return [];
    default:
      throw new Error(`unknown command ${verb}`);
  }
}

async function answer(id: string, command: string[]): Promise<void> {
  try {
    console.log(id, "ok", ...(await call(command)));
  } catch (error) {
    console.log(id, "error", String(error).replaceAll("\n", " "));
  }
}

// The client connects at its first call.
console.log("ready");
for await (const line of createInterface({ input: process.stdin })) {
  const [id = "", ...command] = line.split(" ");
  if (command[0] === "loaded") {
    getters.get(id)?.(command[1] ?? "");
  } else {
    void answer(id, command);
  }
}
await client.close();
process.exit();
