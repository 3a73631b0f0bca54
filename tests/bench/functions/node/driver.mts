// The driver of Node.js. ../driver.go has the protocol.

import { createInterface } from "node:readline";

import { Client } from "groupcache-client";
import { Redis } from "ioredis";

const BATCH_KEYS = 100;

type Records = ReturnType<typeof load>;

interface CachedFunction {
  get(id: number): Promise<Records>;
  batch(ids: number[]): Promise<Records[]>;
  remove(id: number): Promise<unknown>;
}

const source = { records: 0, noteBytes: 0, loads: 0 };

function load(id: number) {
  source.loads++;
  return Array.from({ length: source.records }, () => ({
    id,
    name: `user ${id}`,
    email: `user${id}@example.com`,
    roles: ["reader", "writer"],
    city: "Lisbon",
    note: "n".repeat(source.noteBytes),
  }));
}

function verify(id: number, found: Records | undefined): void {
  if (found?.length !== source.records || found[0]?.id !== id || found[0].note.length !== source.noteBytes) {
    throw new Error(`wrong value for ${id}`);
  }
}

function withNodes(group: string, address: string): CachedFunction {
  const find = new Client(address, { fallback: false }).group(group).wrap("find", load);
  // The client batches the calls of one tick.
  return { get: find, batch: (ids) => Promise.all(ids.map((id) => find(id))), remove: (id) => find.remove(id) };
}

function withRedis(address: string): CachedFunction {
  const redis = new Redis(address);
  const key = (id: number) => `find:${id}`;
  async function fill(id: number): Promise<Records> {
    const records = load(id);
    await redis.set(key(id), JSON.stringify(records), "EX", 3600);
    return records;
  }
  const decodeOrLoad = (id: number, text?: string | null) => (text ? (JSON.parse(text) as Records) : fill(id));
  return {
    get: async (id) => decodeOrLoad(id, await redis.get(key(id))),
    async batch(ids) {
      const texts = await redis.mget(ids.map(key));
      return Promise.all(ids.map((id, index) => decodeOrLoad(id, texts[index])));
    },
    remove: (id) => redis.del(key(id)),
  };
}

async function run(cached: CachedFunction, call: string, callers: number, ids: number[]): Promise<void> {
  if (call === "batch") {
    for (let first = 0; first < ids.length; first += BATCH_KEYS) {
      const batch = ids.slice(first, first + BATCH_KEYS);
      const values = await cached.batch(batch);
      batch.forEach((id, index) => verify(id, values[index]));
    }
    return;
  }
  async function caller(first: number): Promise<void> {
    for (let index = first; index < ids.length; index += callers) {
      const id = ids[index] ?? NaN;
      if (call === "remove") {
        await cached.remove(id);
      } else {
        verify(id, await cached.get(id));
      }
    }
  }
  await Promise.all(Array.from({ length: callers }, (_, first) => caller(first)));
}

const [cache = "", address = ""] = process.argv.slice(2);
const cached = cache === "redis" ? withRedis(address) : withNodes(cache, address);
const input = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
for await (const line of input) {
  const [call = "", ...numbers] = line.split(" ");
  const [callers = 0, records = 0, noteBytes = 0, ...ids] = numbers.map(Number);
  Object.assign(source, { records, noteBytes, loads: 0 });
  process.stdout.write("ready\n");
  await input.next();
  await run(cached, call, callers, ids);
  process.stdout.write(`${source.loads}\n`);
}
