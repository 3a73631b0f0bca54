// Warns if the group's TTL cuts a longer one. A node does not tell the group's TTL, so an entry is read back.

import { performance } from "node:perf_hooks";

import type { NewEntry } from "./format.js";
import type { GroupApi } from "./group-api.js";
import type { Report } from "./report.js";

/** Nodes let each entry expire up to a tenth early. */
const LEAST_SHARE = 0.9;
/** An entry's age and its remaining TTL are each rounded down to seconds. */
const ROUNDING_MS = 2000;
/** The group's TTL can change. */
const RECHECK_MS = 60_000;

export class TtlCheck {
  readonly #api: GroupApi;
  readonly #report: Report;
  /** The longest TTL that was checked recently. */
  #checkedTtlMs = 0;
  #checkedAt = -Infinity;

  constructor(api: GroupApi, report: Report) {
    this.#api = api;
    this.#report = report;
  }

  /** Call it once a node has accepted the entry. */
  async check(subject: string, key: string, entry: NewEntry): Promise<void> {
    const ttlMs = entry.ttlMs ?? 0;
    if (!this.#isDue(ttlMs)) {
      return;
    }
    this.#checkedTtlMs = ttlMs;
    this.#checkedAt = performance.now();
    const keptMs = await this.#keptMs(key, entry);
    if (keptMs === undefined) {
      this.#checkedAt = -Infinity;
    } else if (keptMs + ROUNDING_MS < LEAST_SHARE * ttlMs) {
      this.#report.cutTtl(subject, ttlMs, keptMs);
    }
  }

  #isDue(ttlMs: number): boolean {
    // The margin keeps TTLs that grow slowly from being read back each time.
    const isLonger = LEAST_SHARE * ttlMs > this.#checkedTtlMs;
    return ttlMs > ROUNDING_MS && (isLonger || performance.now() - this.#checkedAt >= RECHECK_MS);
  }

  /** Returns the entry's whole lifetime, unless it cannot be read or was replaced. */
  async #keptMs(key: string, entry: NewEntry): Promise<number | undefined> {
    try {
      const answer = await this.#api.peek(key);
      const isSame = answer.kind === "entry" && Buffer.compare(answer.entry.body, entry.body) === 0;
      return isSame ? (answer.ageSeconds + answer.ttlSeconds) * 1000 : undefined;
    } catch {
      return undefined;
    }
  }
}
