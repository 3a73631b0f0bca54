// Runs real nodes on loopback. Like pods, they have the same ports on different addresses.

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { randomInt, randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { Client, type ClientOptions, type Group } from "groupcache-client";

import { TIMEOUT_MS, times, waitUntil } from "./waiting.js";

/** Below the ephemeral ports, so that no connection takes one before its node listens. */
export const DATA_PORT = 18180;
export const CLUSTER_PORT = 18181;
export const ADMIN_PORT = 18182;
export const REDIS_PORT = 18183;

// With a shorter staleness bound, a node on a busy host could lose its lease, and load a key again.
const CONFIGURATION = `
resources: { limits: { memory: 2Gi } }
invalidation: { stalenessBoundSeconds: 10 }
groups:
  - { name: files, maxBytes: 64Mi, loader: Caller, loadTimeoutMilliseconds: 60000 }
  - { name: impatient, maxBytes: 16Mi, loader: Caller, loadTimeoutMilliseconds: 300 }
  - { name: brief, maxBytes: 16Mi, loader: Caller, loadTimeoutMilliseconds: 3000 }
  - { name: revalidating, maxBytes: 16Mi, loader: Caller, loadTimeoutMilliseconds: 60000,
      ttlSeconds: 600, staleWhileRevalidateSeconds: 600 }
  - { name: tolerant, maxBytes: 16Mi, loader: Caller, loadTimeoutMilliseconds: 60000,
      ttlSeconds: 600, staleIfErrorSeconds: 600 }
  - { name: large, maxBytes: 64Mi, maxValueBytes: 2Mi, loader: Caller, loadTimeoutMilliseconds: 60000 }
  - { name: near, maxBytes: 16Mi, loader: Caller, loadTimeoutMilliseconds: 60000, nearCache: Leased }
  - { name: counted, maxBytes: 16Mi, loader: Caller, loadTimeoutMilliseconds: 60000, nearCache: Leased }
  - { name: locks, maxBytes: 16Mi, loader: None, copies: 1, eviction: Allowed }
`;

const STARTING = { intervalMs: 500, timeoutMs: 180_000 };

/** With these, a busy host does not look like a failure. */
export const PATIENT = { nodeTimeoutMs: TIMEOUT_MS, writeTimeoutMs: TIMEOUT_MS };

// The tests choose their own tokens.
delete process.env.GROUPCACHE_TOKEN;

// A signal would otherwise end the process without the handlers that stop its nodes.
process.on("SIGTERM", () => process.exit(1));
process.on("SIGINT", () => process.exit(1));

export interface Connected {
  client: Client;
  group: Group;
  warnings: string[];
}

export function connect(address: string | string[], options: ClientOptions = {}, name = "files"): Connected {
  const warnings: string[] = [];
  const client = new Client(address, { ...PATIENT, onWarning: (message) => warnings.push(message), ...options });
  return { client, group: client.group(name), warnings };
}

const scratch = mkdtempSync(join(tmpdir(), "groupcache-"));
process.on("exit", () => rmSync(scratch, { recursive: true, force: true }));

export function scratchFolder(): string {
  return mkdtempSync(join(scratch, "test-"));
}

export class Ring {
  readonly ips: string[];
  readonly addresses: string[];
  readonly #nodes: ChildProcess[];

  constructor(size = 3, moreConfiguration = "", flags: string[] = []) {
    const program = process.env.GROUPCACHE_NODE;
    assert.ok(program, "set GROUPCACHE_NODE to the path of groupcache-node, or run `cargo xtask test clients`");
    const file = join(scratchFolder(), "cache.yaml");
    writeFileSync(file, CONFIGURATION + moreConfiguration);
    const subnet = `127.${randomInt(1, 250)}.${randomInt(250)}`;
    this.ips = Array.from({ length: size }, (_, index) => `${subnet}.${index + 1}`);
    this.addresses = this.ips.map((ip) => `${ip}:${DATA_PORT}`);
    const members = this.ips.map((ip, index) => `cache-${index}=${ip}:${CLUSTER_PORT}`).join();
    this.#nodes = this.ips.map((ip, index) => {
      const own = [
        `--name=cache-${index}`,
        `--data-address=${ip}:${DATA_PORT}`,
        `--cluster-address=${ip}:${CLUSTER_PORT}`,
        `--admin-address=${ip}:${ADMIN_PORT}`,
        `--redis-address=${ip}:${REDIS_PORT}`,
      ];
      const shared = [`--members=${members}`, `--config=${file}`, "--log=error", ...flags];
      return spawn(program, [...own, ...shared], { stdio: ["ignore", "ignore", "inherit"] });
    });
    process.on("exit", () => this.#nodes.forEach((node) => node.kill("SIGKILL")));
  }

  address(index: number): string {
    return this.addresses[index] ?? assert.fail(`there is no node ${index}`);
  }

  /** A node that has just started caches nothing until it has its lease. */
  async waitUntilCaching(options: ClientOptions = {}): Promise<void> {
    await waitUntil(async () => {
      assert.ok(
        this.#nodes.every((node) => node.exitCode === null),
        "a node has exited",
      );
      const caching = await Promise.all(this.addresses.map((address) => isCaching(connect(address, options).group)));
      return caching.every(Boolean);
    }, STARTING);
  }

  async kill(index: number): Promise<void> {
    const node = this.#nodes[index];
    if (node?.kill("SIGKILL")) {
      await once(node, "exit");
    }
  }

  signal(index: number, signal: NodeJS.Signals): void {
    this.#nodes[index]?.kill(signal);
  }

  async stop(): Promise<void> {
    await times(this.#nodes.length, (index) => this.kill(index));
  }
}

/** Uses enough keys that every node owns one. */
async function isCaching(group: Group): Promise<boolean> {
  for (let count = 0; count < 12; count++) {
    const key = randomUUID();
    await group.getOrLoad(key, () => true);
    if (!(await group.getOrLoad(key, () => false))) {
      return false;
    }
  }
  return true;
}
