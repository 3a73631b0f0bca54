// The requests for a group from which all calls are made: a Get, which may offer to load, and a removal.

import { performance } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";

import type { Cluster, Request } from "./cluster.js";
import { CacheError, isUnavailable } from "./errors.js";
import { reasonOf } from "./failure.js";
import type { Entry } from "./format.js";
import type { Copy } from "./lease.js";
import { LoadAttempt } from "./load-attempt.js";
import { entryOf, remainingMsOf, REMOVE_MATCHING } from "./messages.js";
import type { NearCache } from "./near-cache.js";
import type { Timeouts } from "./options.js";
import { OUTCOME_UNKNOWN, READ_THROUGH_ONLY, RemovalAttempts } from "./removal-attempts.js";
import type { Reply } from "./session.js";

const LOOKUP_TIMEOUT_MS = 10_000;
/** The pause before a removal is repeated. It doubles each time. */
const FIRST_PAUSE_MS = 50;
/** No group allows more. A key above the limit of a message would end the stream, with the other calls on it. */
const MAX_KEY_BYTES = 8192;

export type Answer =
  /** Both times are rounded down. `ttlSeconds` is what remains, or Infinity. A private entry is for one caller. */
  | { kind: "entry"; entry: Entry; ageSeconds: number; ttlSeconds: number; isPrivate: boolean }
  | { kind: "load"; attempt: LoadAttempt }
  /** Another caller's load has failed or has ended with "not found", or no load was offered. */
  | { kind: "no value" };

export type Collection = "keys" | "tags" | "prefixes";

export class GroupApi {
  readonly group: string;
  readonly #cluster: Cluster;
  readonly #nearCache: NearCache | undefined;
  readonly timeouts: Timeouts;

  constructor(group: string, cluster: Cluster, timeouts: Timeouts, nearCache?: NearCache) {
    this.group = group;
    this.#cluster = cluster;
    this.#nearCache = nearCache;
    this.timeouts = timeouts;
  }

  /** That of the near cache, if it may be served now. */
  copyOf(key: string): Copy | undefined {
    return this.#nearCache?.find(this.group, key);
  }

  /** Waits up to `waitMs` for another caller's load. */
  get(key: string, waitMs: number, depth: number): Promise<Answer> {
    return this.#get(key, waitMs, depth, false);
  }

  /** Like `get`, in order to store a value that exists already. It is no read of the application. */
  offer(key: string, waitMs: number): Promise<Answer> {
    return this.#get(key, waitMs, 0, true);
  }

  /** Neither starts a load nor waits for one. */
  getIfCached(key: string): Promise<Answer> {
    return this.#getIfCached(key, false);
  }

  /** Like `getIfCached`, for the library's own checks. It is no read of the application. */
  peek(key: string): Promise<Answer> {
    return this.#getIfCached(key, true);
  }

  async #get(key: string, waitMs: number, depth: number, uncounted: boolean): Promise<Answer> {
    const { group } = this;
    const keyBytes = bytesOf(key);
    const end = performance.now() + waitMs;
    for (let leftMs = waitMs; ; leftMs = end - performance.now()) {
      const deadlineMs = Math.max(1, Math.ceil(leftMs));
      const get = { group, key, keyBytes, depth, uncounted, deadlineMs };
      // The node's deadline comes first, so that it asks no call to load that the client has given up.
      const wait = { timeoutMs: deadlineMs + this.timeouts.nodeTimeoutMs };
      try {
        return answerOf(await this.#cluster.send(({ session }) => session.get(get, wait), { group, key }));
      } catch (error) {
        const reason = reasonOf(error);
        if (reason === "LOADER_FAILED" || reason === "NOT_CACHED") {
          return { kind: "no value" };
        }
        // A node limits the wait of each call.
        if (reason !== "DEADLINE" || performance.now() >= end) {
          throw error;
        }
      }
    }
  }

  async #getIfCached(key: string, uncounted: boolean): Promise<Answer> {
    const { group } = this;
    const get = { group, key: bytesOf(key), onlyIfCached: true, uncounted } as const;
    const response = await this.#cluster.send(
      ({ lookups }) => lookups.call({ get }, { timeoutMs: LOOKUP_TIMEOUT_MS }),
      {
        group,
        key,
      },
    );
    return answerOf(response.get);
  }

  /** With `failsFast`, it is not retried while no node answers. */
  async removeKey(key: string, sourceVersion?: typeof READ_THROUGH_ONLY, failsFast = false): Promise<void> {
    const attempts = new RemovalAttempts({ group: this.group, key: bytesOf(key), sourceVersion });
    try {
      await this.#write((connection, timeoutMs) => attempts.send(connection, { timeoutMs }), key, failsFast);
    } catch (error) {
      // Otherwise an attempt that is still on its way could overtake the application's next write.
      const leftMs = attempts.unansweredUntil - performance.now();
      if (leftMs > 0) {
        await sleep(leftMs);
      }
      throw error;
    }
  }

  /** Only read-through groups accept this, where a late removal does no harm. So it needs no attempts. */
  async removeMatching(collection: "tags" | "prefixes", names: readonly string[]): Promise<void> {
    await this.#write(this.#matching(collection, names));
  }

  /** Sends a removal that has failed once more. It keeps no process alive, and changes no key-value group. */
  async repeat(collection: Collection, name: string): Promise<void> {
    const { group } = this;
    const deadline = performance.now() + this.timeouts.writeTimeoutMs;
    if (collection !== "keys") {
      await this.#cluster.send(this.#matching(collection, [name], true), { group, deadline });
      return;
    }
    const attempts = new RemovalAttempts({ group, key: bytesOf(name), sourceVersion: READ_THROUGH_ONLY }, true);
    const request: Request<void> = (connection, timeoutMs) =>
      attempts.send(connection, { timeoutMs, isBackground: true });
    await this.#cluster.send(request, { group, key: name, deadline });
  }

  #matching(collection: "tags" | "prefixes", names: readonly string[], isBackground = false): Request<object> {
    const request = {
      group: this.group,
      ...(collection === "tags" ? { tags: names } : { prefixes: names.map(bytesOf) }),
    };
    return (connection, timeoutMs) => connection.unary(REMOVE_MATCHING, request, { timeoutMs, isBackground });
  }

  /** Retries until the write succeeds, is rejected, or the write timeout has passed. */
  async #write(request: Request<unknown>, key?: string, failsFast = false): Promise<void> {
    const deadline = performance.now() + this.timeouts.writeTimeoutMs;
    for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs *= 2) {
      try {
        await this.#cluster.send(request, { group: this.group, key, deadline });
        return;
      } catch (error) {
        const isFinal = !isUnavailable(error) || reasonOf(error) === OUTCOME_UNKNOWN;
        if (isFinal || (failsFast && this.#cluster.isDown) || performance.now() + pauseMs >= deadline) {
          throw error;
        }
      }
      await sleep(pauseMs);
    }
  }
}

function bytesOf(key: string): Buffer {
  const bytes = Buffer.from(key);
  if (bytes.length > MAX_KEY_BYTES) {
    throw new CacheError("invalid", `a key or prefix has ${bytes.length} bytes, which is more than any group allows`);
  }
  return bytes;
}

function answerOf(reply: Reply): Answer {
  if (reply instanceof LoadAttempt) {
    return { kind: "load", attempt: reply };
  }
  const entry = entryOf(reply);
  if (reply === null || entry === undefined) {
    return { kind: "no value" };
  }
  const ageSeconds = Math.floor(reply.ageMs.toNumber() / 1000);
  const ttlSeconds = Math.floor(remainingMsOf(reply) / 1000);
  return { kind: "entry", entry, ageSeconds, ttlSeconds, isPrivate: reply.isPrivate };
}
