// The requests for a group from which all calls are made: a Get, which may offer to load, and a removal.

import { performance } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";

import type { Cluster } from "./cluster.js";
import { isUnavailable } from "./errors.js";
import type { Entry } from "./format.js";
import type { GetSlots } from "./get-slots.js";
import { LoadToken } from "./load-token.js";
import { type Collection, entryOf, errorOf, pathOf, problemOf, type Response } from "./messages.js";
import type { Timeouts } from "./options.js";

/** A longer wait takes several Gets. Nodes allow 30 s, and a proxy may hide a hung node from the probes. */
const MAX_GET_MS = 10_000;
/** The pause before a removal is repeated. It doubles each time. */
const FIRST_PAUSE_MS = 50;

export type Answer =
  /** Both times are rounded down. `ttlSeconds` is what remains, or Infinity. A private entry is for one caller. */
  | { kind: "entry"; entry: Entry; ageSeconds: number; ttlSeconds: number; isPrivate: boolean }
  | { kind: "token"; token: LoadToken }
  /** Another caller's load has failed or has ended with "not found", or no load was offered. */
  | { kind: "no value" };

export class GroupApi {
  readonly group: string;
  readonly #cluster: Cluster;
  readonly #slots: GetSlots;
  readonly timeouts: Timeouts;

  constructor(group: string, cluster: Cluster, slots: GetSlots, timeouts: Timeouts) {
    this.group = group;
    this.#cluster = cluster;
    this.#slots = slots;
    this.timeouts = timeouts;
  }

  /** Waits up to `waitMs` for another caller's load. */
  get(key: string, waitMs: number): Promise<Answer> {
    return this.#slots.run(() => this.#get(pathOf(this.group, "keys", key), performance.now() + waitMs));
  }

  /** Neither starts a load nor waits for one. */
  async getIfCached(key: string): Promise<Answer> {
    const path = pathOf(this.group, "keys", key);
    const headers = { "cache-control": "only-if-cached" };
    const request = { purpose: "get", method: "GET", path, headers, timeoutMs: MAX_GET_MS } as const;
    const { response } = await this.#slots.run(() => this.#cluster.send(request));
    return answerOf(response);
  }

  /**
   * Repeats the removal until it succeeds, is rejected, or the write timeout has passed. With `failsFast`, it also ends
   * when no node answers.
   */
  async remove(collection: Collection, name?: string, headers = {}, failsFast = false): Promise<void> {
    const path = pathOf(this.group, collection, name);
    const { writeTimeoutMs } = this.timeouts;
    const deadline = performance.now() + writeTimeoutMs;
    for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs *= 2) {
      try {
        const request = { purpose: "removal", method: "DELETE", path, headers, timeoutMs: writeTimeoutMs } as const;
        const { response } = await this.#cluster.send(request, { deadline });
        if (response.status === 204) {
          return;
        }
        throw errorOf(response);
      } catch (error) {
        if (!isUnavailable(error) || (failsFast && this.#cluster.isDown) || performance.now() + pauseMs >= deadline) {
          throw error;
        }
      }
      await sleep(pauseMs);
    }
  }

  async #get(path: string, end: number): Promise<Answer> {
    const { loadTimeoutMs, nodeTimeoutMs, renewMs, writeTimeoutMs } = this.timeouts;
    for (;;) {
      const timeoutMs = Math.max(1, Math.ceil(Math.min(end - performance.now(), MAX_GET_MS)));
      const headers = {
        "groupcache-load-ms": String(loadTimeoutMs),
        "groupcache-renew-ms": String(renewMs),
        "groupcache-timeout-ms": String(timeoutMs),
      };
      // The node's timeout comes first, so that no token is issued to a request that the client has given up.
      const request = { purpose: "get", method: "GET", path, headers, timeoutMs: timeoutMs + nodeTimeoutMs } as const;
      const reply = await this.#cluster.send(request);
      const { response } = reply;
      if (response.status === 202 && "groupcache-load-token" in response.headers) {
        return { kind: "token", token: new LoadToken(this.#cluster, this.#slots, path, reply, writeTimeoutMs) };
      }
      const isStillLoading = response.status === 504 && problemOf(response).type === "deadline";
      if (!isStillLoading || performance.now() >= end) {
        return answerOf(response);
      }
    }
  }
}

function answerOf(response: Response): Answer {
  const entry = entryOf(response);
  if (entry !== undefined) {
    const ttl = /; ttl=(-?\d+)/.exec(String(response.headers["cache-status"]))?.[1];
    const ageSeconds = Number(response.headers.age);
    const isPrivate = String(response.headers["cache-control"]).includes("private");
    return { kind: "entry", entry, ageSeconds, ttlSeconds: Number(ttl ?? Infinity), isPrivate };
  }
  if (["no-such-key", "loader-failed", "not-cached"].includes(problemOf(response).type)) {
    return { kind: "no value" };
  }
  throw errorOf(response);
}
