// Counts what happens in a group, and warns of each problem once.

import type { CacheError } from "./errors.js";
import { type WarningHandler, Warnings } from "./warnings.js";

/** The counts of one group in this process. */
export interface Stats {
  /** Calls that got a cached value, or the result of another call's load. */
  hits: number;
  /** Those of them that the near cache has answered. */
  nearHits: number;
  /** Runs of a function that a node has asked for. */
  loads: number;
  /** Other runs of a function, whose results are not cached. */
  directLoads: number;
  /** Values that could not be kept exactly, or whose size or tags the cache does not accept. */
  uncacheable: number;
  /** Entries that were treated as misses. */
  undecodable: number;
  /** Results that did not reach the cache, or came after their load had ended. */
  lostResults: number;
  /** Requests for a key that no node could serve. */
  unavailable: number;
  /** Exceptions of functions whose callers got the old value instead, as the group's settings allow. */
  suppressedErrors: number;
  /** Keys, tags and prefixes whose removal has failed, and is being repeated now. */
  pendingRemovals: number;
  /** Those that were given up. Their old values can be served until they expire. */
  lostRemovals: number;
}

/** Each is reported once, so that a full list does not hide the loss of that list. */
export type LossCause = "full" | "refused" | "closed" | "exit";

type Problem = "uncacheable" | "undecodable" | "lostResults" | "unavailable" | "suppressedErrors";

export class Report {
  readonly stats: Stats = {
    hits: 0,
    nearHits: 0,
    loads: 0,
    directLoads: 0,
    uncacheable: 0,
    undecodable: 0,
    lostResults: 0,
    unavailable: 0,
    suppressedErrors: 0,
    pendingRemovals: 0,
    lostRemovals: 0,
  };
  readonly #group: string;
  readonly #warnings: Warnings;
  /** Their own, so that other warnings cannot use up their limit. */
  readonly #losses: Warnings;

  constructor(group: string, onWarning: WarningHandler | undefined) {
    this.#group = group;
    this.#warnings = new Warnings(onWarning);
    this.#losses = new Warnings(onWarning);
  }

  uncacheable(subject: string, reason: string): void {
    this.#count("uncacheable", subject, `a value is not cached: ${reason}`);
  }

  undecodable(subject: string, reason: string): void {
    this.#count("undecodable", subject, `an entry is treated as a miss: ${reason}`);
  }

  lostResult(subject: string, reason: string): void {
    this.#count("lostResults", subject, `a result may not have been cached: ${reason}`);
  }

  unavailable(reason: string): void {
    this.#count("unavailable", "reads", `the cache is unavailable: ${reason}`);
  }

  /** The call throws too, but a framework may treat that as a miss, as the CacheInterceptor of NestJS does. */
  refused({ code, message }: CacheError): void {
    this.#warnings.once(`refused ${code}`, `reads in the group ${this.#group} fail: ${message}`);
  }

  suppressedError(subject: string, reason: string): void {
    this.#count("suppressedErrors", subject, `the old value is returned, because the function has failed: ${reason}`);
  }

  cutTtl(subject: string, ttlMs: number, keptMs: number): void {
    this.#warnings.once(
      `cut ${subject}`,
      `${subject} in the group ${this.#group}: a value with a TTL of ${Math.round(ttlMs / 1000)} s is kept for only ` +
        `${keptMs / 1000} s. Unless a node has just failed, raise or remove the group's ttlSeconds, or shorten the TTL`,
    );
  }

  /** A mistake in the application's code, which is not counted. */
  mistake(subject: string, message: string): void {
    const warning = `${subject} in the group ${this.#group}: ${message}`;
    this.#warnings.once(warning, warning);
  }

  lostRemoval(cause: LossCause, reason: string): void {
    this.stats.lostRemovals++;
    this.#losses.once(
      cause,
      `failed removals in the group ${this.#group} are given up, so old values may be served until they expire: ` +
        `${reason}. stats().lostRemovals counts them`,
    );
    if (cause === "exit") {
      this.#losses.flush();
    }
  }

  /** `subject` is the name of a wrapped function, or of a method of the group. */
  #count(problem: Problem, subject: string, message: string): void {
    this.stats[problem]++;
    const warning = `${subject} in the group ${this.#group}: ${message}. Repeats only count in stats().${problem}`;
    this.#warnings.once(`${problem} ${subject}`, warning);
  }
}
