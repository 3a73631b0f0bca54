// A group with the interface of cache-manager, which NestJS injects. See docs/nestjs.md.

import { randomUUID } from "node:crypto";

import { apiVersionOf } from "./api-version.js";
import { encode } from "./encoding.js";
import { Format } from "./format.js";
import type { Group } from "./group.js";
import { checkText, shortKey } from "./keys.js";
import {
  CACHE_MANAGER_OPTIONS,
  CACHE_MANAGER_WRAP_OPTIONS,
  checkOptionNames,
  type Refreshing,
} from "./option-names.js";
import {
  type ApiVersion,
  type CacheManagerOptions,
  type CacheManagerTtl,
  type CacheManagerWrapOptions,
  ttlOf,
} from "./options.js";
import type { Hit } from "./reader.js";
import type { Report } from "./report.js";
import { ALL_KEYS, RunningRemovals } from "./running-removals.js";
import { SetQueue } from "./set-queue.js";
import type { Writer } from "./writer.js";

/** Marks a Buffer in JSON. No value can have this property by accident. */
const BUFFER = randomUUID();

interface Item<T, Ttl> {
  key: string;
  value: T;
  ttl?: Ttl;
}

interface Stored<T> {
  value: T;
  /** In milliseconds since 1970. Absent without a TTL. */
  expires?: number;
}

/** Only `wrap` has one load for all processes, and never stores a value that was removed meanwhile. */
export class CacheManager {
  readonly #group: Group;
  readonly #writer: Writer;
  readonly #report: Report;
  readonly #close: () => Promise<void>;
  readonly #prefix: string;
  readonly #version: ApiVersion;
  readonly #defaultTtlMs: number | undefined;
  readonly #sets = new SetQueue();
  readonly #removals = new RunningRemovals();

  /** @internal */
  constructor(group: Group, writer: Writer, report: Report, close: () => Promise<void>, options: CacheManagerOptions) {
    this.#group = group;
    this.#writer = writer;
    this.#report = report;
    this.#close = close;
    this.#checkOptions("cacheManager", options, CACHE_MANAGER_OPTIONS);
    const { namespace = "cache", ttl, apiVersion } = options;
    checkText("a namespace", namespace);
    this.#prefix = `${namespace}:`;
    this.#version = apiVersionOf(apiVersion);
    this.#defaultTtlMs = ttlMsOf(ttl, Infinity);
  }

  async get<T>(key: string): Promise<T | undefined> {
    return this.#orMiss((await this.#read<T>(key))?.value.value);
  }

  mget<T>(keys: string[]): Promise<(T | undefined)[]> {
    return Promise.all(keys.map((key) => this.get<T>(key)));
  }

  /** Returns when the value expires, in milliseconds since 1970. That can be earlier than its TTL says. */
  async ttl(key: string): Promise<number | undefined> {
    const hit = await this.#read(key);
    const expires = hit && Math.min(hit.value.expires ?? Infinity, Date.now() + (hit.ttlSeconds + 1) * 1000);
    return this.#orMiss(expires === Infinity ? undefined : expires);
  }

  /** In an outage it warns and returns, and the key's removal is repeated in the background. */
  async set<T>(key: string, value: T, ...ttl: [ttl?: CacheManagerTtl]): Promise<T> {
    const ttlMs = value === undefined ? 0 : this.#ttlMs(ttl[0], ttl.length > 0);
    const write = { key: this.#keyOf(key), value: stored(value, ttlMs), format: new Format<Stored<T>>({ ttlMs }) };
    const send = this.#writer.prepareSet(write, (cached) => isSame(cached, write.value, ttlMs));
    // Otherwise an earlier removal that nobody awaits could take the new value.
    const removals = this.#removals.wait(write.key);
    await this.#sets.add(write.key, () => removals.then(send));
    return value;
  }

  async mset<T, Ttl extends CacheManagerTtl = number>(list: Item<T, Ttl>[]): Promise<Item<T, Ttl>[]> {
    await Promise.all(
      list.map((item) => ("ttl" in item ? this.set(item.key, item.value, item.ttl) : this.set(item.key, item.value))),
    );
    return list;
  }

  /** Once this has succeeded, no call gets the key's old value. */
  async del(key: string): Promise<boolean> {
    const ownKey = this.#keyOf(key);
    const removal = this.#sets.finish(ownKey).then(() => this.#group.remove(ownKey));
    await this.#removals.add(ownKey, removal);
    return true;
  }

  async mdel(keys: string[]): Promise<boolean> {
    await Promise.all(keys.map((key) => this.del(key)));
    return true;
  }

  /** Removes the keys of this namespace. */
  async clear(): Promise<boolean> {
    const removal = this.#sets.finishAll().then(() => this.#group.removePrefix(this.#prefix));
    await this.#removals.add(ALL_KEYS, removal);
    return true;
  }

  /** Returns the key's value. On a miss, one caller of all processes runs `load`. */
  wrap<T>(
    key: string,
    load: () => T | Promise<T>,
    options: CacheManagerWrapOptions<T> & { raw: true },
  ): Promise<Stored<T>>;
  wrap<T>(
    key: string,
    load: () => T | Promise<T>,
    ttl?: CacheManagerWrapOptions<T>["ttl"] | CacheManagerWrapOptions<T>,
  ): Promise<T>;
  async wrap<T>(
    key: string,
    load: () => T | Promise<T>,
    ...rest: [ttl?: CacheManagerWrapOptions<T>["ttl"] | CacheManagerWrapOptions<T>, refreshThreshold?: unknown]
  ): Promise<T | Stored<T>> {
    const [ttl, refreshThreshold] = rest;
    const options: CacheManagerWrapOptions<T> & Refreshing =
      typeof ttl === "object" && ttl !== null ? ttl : { ttl, refreshThreshold };
    const hasTtl = rest.length > 0 && "ttl" in options;
    this.#checkOptions("wrap", options, CACHE_MANAGER_WRAP_OPTIONS);
    const ownKey = this.#keyOf(key);
    await this.#waitForWrites(ownKey);
    let own: Stored<T> | undefined;
    let ttlMs: number | undefined;
    const loadOwn = async () => {
      const value = await load();
      ttlMs =
        value === undefined
          ? 0
          : this.#ttlMs(typeof options.ttl === "function" ? options.ttl(value) : options.ttl, hasTtl);
      const result = stored(value, ttlMs);
      own = { ...result, value };
      return result;
    };
    const shared = await this.#group.getOrLoad(ownKey, loadOwn, { ttlMs: () => ttlMs ?? Infinity });
    // As with cache-manager, the caller whose function has run gets its result, and not a copy.
    const result = own ?? shared;
    return options.raw ? result : result.value;
  }

  /** Waits for the running sets, and closes the client. Later calls still work. */
  async disconnect(): Promise<undefined> {
    await this.#sets.finishAll();
    await this.#close();
  }

  /** NestJS calls this. */
  onApplicationShutdown(): Promise<void> {
    return this.disconnect();
  }

  async #read<T>(key: string): Promise<Hit<Stored<T>> | undefined> {
    const ownKey = this.#keyOf(key);
    await this.#waitForWrites(ownKey);
    return this.#group.lookUp(ownKey, new Format<Stored<T>>({}));
  }

  async #waitForWrites(ownKey: string): Promise<void> {
    await Promise.all([this.#sets.wait(ownKey), this.#removals.wait(ownKey)]);
  }

  /** Applications that were written for Redis use keys of any length, such as URLs, and IDs that are no strings. */
  #keyOf(key: string): string {
    const ownKey = this.#prefix + String(key);
    if (key === undefined || key === null || (typeof key !== "string" && String(key).includes("[object "))) {
      throw new TypeError(`a key must be a string, a number or an object with its own toString, but is ${String(key)}`);
    }
    checkText("a key", ownKey);
    return shortKey(ownKey);
  }

  /** `isPassed` tells an explicit `undefined` from a TTL that was left out. */
  #ttlMs(ttl: CacheManagerTtl, isPassed: boolean): number | undefined {
    if (this.#version === 8) {
      return isPassed ? ttlMsOf(ttl, 0) : this.#defaultTtlMs;
    }
    return ttl === undefined || ttl === null ? this.#defaultTtlMs : ttlMsOf(ttl, Infinity);
  }

  /** The type leaves out the `null` of version 6, whose applications use the types of cache-manager. */
  #orMiss<T>(value: T | undefined): T | undefined {
    return this.#version === 6 ? (value ?? (null as never)) : value;
  }

  #checkOptions(subject: string, options: object, names: object): void {
    checkOptionNames(subject, options, names);
    if ((options as Refreshing).refreshThreshold !== undefined) {
      this.#report.mistake(
        subject,
        "refreshThreshold has no effect; set the group's staleWhileRevalidateSeconds instead",
      );
    }
  }
}

/** Returns `undefined` for no expiry. A TTL from an environment variable is often still a string. */
function ttlMsOf(ttl: CacheManagerTtl, meaningOfZero: number): number | undefined {
  const ttlMs = Number(ttl ?? Infinity);
  return ttlOf(ttlMs === 0 ? meaningOfZero : Math.max(ttlMs, 0));
}

function stored<T>(value: T, ttlMs: number | undefined): Stored<T> {
  return { value: copyOf(value), ...(ttlMs && { expires: Date.now() + ttlMs }) };
}

/** Whether the values are equal, and expire within a second and a tenth of the TTL of each other. */
function isSame<T>(cached: Stored<T>, given: Stored<T>, ttlMs = Infinity): boolean {
  const isInTime = Math.abs((cached.expires ?? 0) - (given.expires ?? 0)) < Math.min(1000, ttlMs / 10);
  return isInTime && Buffer.compare(encode(cached.value), encode(given.value)) === 0;
}

/** Returns what a Redis store would: the value's JSON, in which Buffers stay. */
function copyOf<T>(value: T): T {
  try {
    const text = JSON.stringify(value, function (this: Record<string, unknown>, name, item: unknown) {
      const original = this[name];
      return Buffer.isBuffer(original) ? { [BUFFER]: original.toString("base64") } : item;
    });
    return JSON.parse(text, (_, item: Record<string, string> | null) => {
      const base64 = item?.[BUFFER];
      return base64 === undefined ? item : Buffer.from(base64, "base64");
    }) as T;
  } catch {
    // It has no JSON, as with a bigint. The default encoding keeps it, or says why it cannot.
    return value;
  }
}
