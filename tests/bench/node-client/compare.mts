// Compares the CPU time of a hit with that of ioredis. It starts all servers on loopback.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";

import { Client } from "groupcache-client";
import { Redis } from "ioredis";

import { REDIS_PORT, Ring, scratchFolder } from "../../../client/node/test/ring.js";
import { times } from "../../../client/node/test/waiting.js";

const ROUNDS = Number(process.argv[2] ?? 9);
/** Until V8 has compiled the code. */
const WARM_UP_ROUNDS = 3;
const KEYS = 100;
const GROUP = "files";

interface Workload {
  name: string;
  value: (id: number) => unknown;
  atOnce: number;
  hits: number;
}

type Read = (id: number) => Promise<unknown>;

const WORKLOADS: Workload[] = [
  { name: "A row, one caller", value: row, atOnce: 1, hits: 2000 },
  { name: "A row, 100 at once", value: row, atOnce: 100, hits: 4000 },
  { name: "100 rows, one caller", value: rows, atOnce: 1, hits: 500 },
];

function row(id: number): unknown {
  const address = { city: "Lisbon", zip: "1100-148" };
  return { id, name: `user ${id}`, email: `user${id}@example.com`, roles: ["a", "b"], address, note: "x".repeat(200) };
}

function rows(): unknown {
  return Array.from({ length: 100 }, (_, id) => row(id));
}

/** Counts all threads of this process, in user and in kernel mode. */
async function microsecondsPerHit(read: Read, { atOnce, hits }: Workload): Promise<number> {
  const start = process.cpuUsage();
  for (let done = 0; done < hits; done += atOnce) {
    await times(atOnce, (index) => read((done + index) % KEYS));
  }
  const { user, system } = process.cpuUsage(start);
  return (user + system) / hits;
}

function median(numbers: number[]): number {
  return numbers.toSorted((a, b) => a - b)[numbers.length >> 1] ?? NaN;
}

async function compare(workload: Workload, name: string, node: URL, redis: Redis): Promise<void> {
  const group = new Client(node.host, { fallback: false }).group(GROUP);
  const reads: Read[] = [
    group.wrap(name, (id: number) => workload.value(id)),
    async (id) => JSON.parse((await redis.get(name + id)) ?? ""),
  ];
  for (let id = 0; id < KEYS; id++) {
    await redis.set(name + id, JSON.stringify(workload.value(id)));
    for (const read of reads) {
      assert.deepEqual(await read(id), workload.value(id));
    }
  }
  const sides = reads.map((read) => ({ read, rounds: [] as number[] }));
  for (let round = 0; round < WARM_UP_ROUNDS + ROUNDS; round++) {
    for (const { read, rounds } of sides) {
      rounds.push(await microsecondsPerHit(read, workload));
    }
  }
  const { loads, directLoads } = group.stats();
  assert.equal(loads + directLoads, KEYS, "some reads were not hits");
  const cells = sides.map(({ rounds }) => `${median(rounds.slice(WARM_UP_ROUNDS)).toFixed(0)} µs`);
  console.log(`| ${workload.name} | ${cells.join(" | ")} |`);
}

const ring = new Ring(1);
const node = new URL(`http://${ring.address(0)}`);
// The node has REDIS_PORT itself.
const redisPort = REDIS_PORT + 1;
const flags = ["--bind", node.hostname, "--port", String(redisPort), "--save", ""];
const server = spawn(process.env.REDIS_SERVER ?? "redis-server", flags, { cwd: scratchFolder(), stdio: "ignore" });
process.on("exit", () => server.kill("SIGKILL"));
await ring.waitUntilCaching();
const redis = new Redis(redisPort, node.hostname);
console.log("| Hit | This client | ioredis |\n|---|--:|--:|");
for (const [index, workload] of WORKLOADS.entries()) {
  await compare(workload, `workload${index}-`, node, redis);
}
process.exit();
