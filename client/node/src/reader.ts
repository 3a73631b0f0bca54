// The steps of a read: ask the cache, run one caller's function if necessary, and share its result.

import { AsyncResource } from "node:async_hooks";

import { Batches } from "./batches.js";
import { CacheError, messageOf } from "./errors.js";
import type { Entry, Format } from "./format.js";
import type { Answer, GroupApi } from "./group-api.js";
import type { Copy } from "./lease.js";
import type { LoadAttempt } from "./load-attempt.js";
import { Moment } from "./moment.js";
import { currentDepth, runNested } from "./nesting.js";
import type { Report } from "./report.js";
import type { Results } from "./results.js";
import type { SameTicks } from "./same-tick.js";
import { waitAtMost } from "./wait-at-most.js";

/** Two builds that cannot decode each other's entries replace them only this often. */
const MIN_AGE_TO_REPLACE_SECONDS = 10;
/** After repeated failures, a node lets another caller try. A caller that has its value does not wait for that. */
const MAX_RELEASE_WAIT_MS = 250;

export interface Read<T> {
  /** What warnings call it. */
  subject: string;
  key: string;
  format: Format<T>;
  load: () => T | PromiseLike<T>;
  signal: AbortSignal | undefined;
}

export interface Hit<T> {
  value: T;
  /** What remains, rounded down, or Infinity. */
  ttlSeconds: number;
}

interface Call extends Read<unknown> {
  /** The function runs with the AsyncLocalStorage of its own caller, not with that of the batch. */
  context: AsyncResource;
  depth: number;
  resolve(value: unknown): void;
  reject(error: unknown): void;
}

export class Reader {
  readonly #api: GroupApi;
  readonly #report: Report;
  readonly #results: Results;
  readonly #sameTicks: SameTicks;
  readonly #hasFallback: boolean;
  readonly #batches = new Batches<Call>((calls) => this.#serve(calls));
  /** The keys whose undecodable entries are being removed. */
  readonly #replacing = new Set<string>();

  constructor(api: GroupApi, report: Report, results: Results, sameTicks: SameTicks, hasFallback: boolean) {
    this.#api = api;
    this.#report = report;
    this.#results = results;
    this.#sameTicks = sameTicks;
    this.#hasFallback = hasFallback;
  }

  read<T>(read: Read<T>): Promise<T> {
    const near = this.#nearHit(read.key, read.format);
    if (near !== undefined) {
      return this.#sameTicks.gets.joinAnswered().then(() => near.value);
    }
    // On the path of a hit, objects are written out: V8 takes microseconds to add properties to a spread.
    const { subject, key, format, load, signal } = read as Read<unknown>;
    return new Promise((resolve, reject) => {
      const context = new AsyncResource("groupcache");
      const call = { subject, key, format, load, signal, context, depth: currentDepth(), resolve, reject };
      this.#batches.add(`${format.contentType}\n${key}`, call);
    });
  }

  async readIfCached<T>(key: string, format: Format<T>): Promise<Hit<T> | undefined> {
    const near = this.#nearHit(key, format);
    if (near !== undefined) {
      await this.#sameTicks.gets.joinAnswered();
      return { value: near.value, ttlSeconds: Math.floor(Math.max(near.copy.ttlMs - near.copy.sent.ageMs, 0) / 1000) };
    }
    const answer = await this.#sameTicks.gets.join(this.#api.getIfCached(key)).catch((error) => this.#asMiss(error));
    if (answer.kind !== "entry") {
      return undefined;
    }
    try {
      const value = format.decode(answer.entry);
      this.#report.stats.hits++;
      return { value, ttlSeconds: answer.ttlSeconds };
    } catch (error) {
      this.#report.undecodable("getIfCached", messageOf(error));
      return undefined;
    }
  }

  /** Removes an entry that cannot be decoded, in the background, if it is old enough. */
  replace(key: string, ageSeconds: number): void {
    if (ageSeconds >= MIN_AGE_TO_REPLACE_SECONDS && !this.#replacing.has(key)) {
      void this.#remove(key);
    }
  }

  /** The near cache keeps values encoded, so each caller gets its own. */
  #nearHit<T>(key: string, format: Format<T>): { value: T; copy: Copy } | undefined {
    const copy = this.#api.copyOf(key);
    if (copy === undefined) {
      return undefined;
    }
    let value;
    try {
      value = format.decode(copy);
    } catch {
      // The read of the node's entry reports and replaces it.
      return undefined;
    }
    copy.lease.countHit(copy, key);
    this.#report.stats.hits++;
    this.#report.stats.nearHits++;
    return { value, copy };
  }

  async #serve(calls: Call[]): Promise<void> {
    const first = calls.find(isWaiting);
    if (first === undefined) {
      return;
    }
    const depth = calls.reduce((deepest, call) => Math.max(deepest, call.depth), 0);
    try {
      let answer: Answer;
      try {
        // An abort does not cancel the Get, which the others of the batch share.
        answer = await this.#sameTicks.gets.join(this.#api.get(first.key, this.#api.timeouts.loadTimeoutMs, depth));
      } catch (error) {
        answer = this.#asMiss(error);
      }
      if (answer.kind === "entry" && answer.isPrivate) {
        // Another batch would again answer only one of them.
        calls.splice(1).forEach((call) => void this.#serve([call]));
      }
      const missed = calls.filter((call) => isWaiting(call) && !this.#answerFromCache(call, answer));
      if (missed.length > 0 || answer.kind === "load") {
        await this.#serveMissed(missed, answer.kind === "load" ? answer.attempt : undefined);
      }
    } catch (error) {
      calls.forEach((call) => call.reject(error));
    }
  }

  async #serveMissed([loader, ...others]: Call[], attempt: LoadAttempt | undefined): Promise<void> {
    if (loader === undefined) {
      attempt?.end();
      return;
    }
    const entry = await loader.context.runInAsyncScope(() => this.#load(loader, attempt));
    for (const call of others.filter(isWaiting)) {
      // An exception may be about its own caller, such as an abort, and an uncacheable value cannot be copied.
      if (entry === undefined || this.#answer(call, entry) !== undefined) {
        this.#report.stats.directLoads++;
        call.resolve(call.context.runInAsyncScope(async () => call.load()));
      }
    }
  }

  /** With the fallback, an outage is a miss. Throws any other error. */
  #asMiss(error: unknown): Answer {
    if (!(error instanceof CacheError)) {
      throw error;
    }
    if (error.code !== "unavailable") {
      this.#report.refused(error);
      throw error;
    }
    this.#report.unavailable(error.message);
    if (!this.#hasFallback) {
      throw error;
    }
    return { kind: "no value" };
  }

  /** Returns whether the call has its value. */
  #answerFromCache(call: Call, answer: Answer): boolean {
    if (answer.kind !== "entry") {
      return false;
    }
    const failure = this.#answer(call, answer.entry);
    if (failure === undefined) {
      return true;
    }
    this.#report.undecodable(call.subject, failure);
    this.replace(call.key, answer.ageSeconds);
    return false;
  }

  /** Gives the call its own copy of the value, or returns why the entry cannot be decoded. */
  #answer(call: Call, entry: Entry): string | undefined {
    try {
      call.resolve(call.context.runInAsyncScope(() => call.format.decode(entry)));
      this.#report.stats.hits++;
      return undefined;
    } catch (error) {
      return messageOf(error);
    }
  }

  async #remove(key: string): Promise<void> {
    this.#replacing.add(key);
    try {
      await this.#api.removeKey(key);
    } catch {
      // The next read tries again.
    }
    this.#replacing.delete(key);
  }

  /** Runs the call's function and settles the call. Returns the entry if others can share it. */
  async #load(call: Call, attempt: LoadAttempt | undefined): Promise<Entry | undefined> {
    this.#report.stats[attempt === undefined ? "directLoads" : "loads"]++;
    const view = new Moment();
    let value;
    try {
      value = await runNested(call.depth, call.load);
    } catch (error) {
      return this.#fail(call, attempt, error);
    }
    const encoded = call.format.encode(value);
    if (encoded.outcome === "uncacheable") {
      this.#report.uncacheable(call.subject, encoded.reason);
      const released = attempt?.fail(`the result cannot be cached: ${encoded.reason}`);
      await this.#returned(released && waitAtMost(MAX_RELEASE_WAIT_MS, released));
      call.resolve(value);
      return undefined;
    }
    await this.#returned(attempt && this.#results.deliver(call.subject, call.key, attempt, encoded.entry, view));
    call.resolve(value);
    return encoded.entry;
  }

  /** Settles a call whose function has thrown. Returns the old entry if the group serves that instead. */
  async #fail(call: Call, attempt: LoadAttempt | undefined, error: unknown): Promise<Entry | undefined> {
    if (!isWaiting(call)) {
      // The function has probably failed because its own caller has left, so the next one may well succeed.
      attempt?.end();
      call.reject(error);
      return undefined;
    }
    const old = await this.#returned(attempt?.fail(messageOf(error)));
    if (old === undefined || this.#answer(call, old) !== undefined) {
      call.reject(error);
      return undefined;
    }
    this.#report.suppressedError(call.subject, messageOf(error));
    return old;
  }

  /** Waits for the end of an attempt, if there is one. */
  #returned<T>(request: Promise<T> | undefined): Promise<T> | undefined {
    return request && this.#sameTicks.results.join(request);
  }
}

function isWaiting(call: Call): boolean {
  return call.signal?.aborted !== true;
}
