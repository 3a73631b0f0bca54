// Returns the results of load tokens, and reports those that are not cached.

import type { NewEntry } from "./format.js";
import type { GroupApi } from "./group-api.js";
import type { LoadToken } from "./load-token.js";
import type { Report } from "./report.js";

const DEFAULT_MAX_VALUE_BYTES = 1 << 20;

export class Results {
  readonly #api: GroupApi;
  readonly #report: Report;
  /** A node tells neither the group's limit nor that it has dropped a result, so larger ones are read back. */
  #fittingBytes = DEFAULT_MAX_VALUE_BYTES;

  constructor(api: GroupApi, report: Report) {
    this.#api = api;
    this.#report = report;
  }

  async deliver(subject: string, key: string, token: LoadToken, entry: NewEntry): Promise<void> {
    const delivery = await token.complete(entry);
    if (delivery.outcome === "lost") {
      this.#report.lostResult(subject, delivery.reason);
    } else if (entry.body.length > this.#fittingBytes && entry.headers["groupcache-ttl-ms"] !== "0") {
      await this.#checkSize(subject, key, entry.body.length);
    }
  }

  async #checkSize(subject: string, key: string, bytes: number): Promise<void> {
    let answer;
    try {
      await this.#api.waitForLoad(key);
      answer = await this.#api.getIfCached(key);
    } catch {
      // The next large value is checked again.
      return;
    }
    if (answer.kind === "entry") {
      this.#fittingBytes = Math.max(this.#fittingBytes, bytes);
    } else {
      const cause = "unless it was removed or has expired meanwhile, raise the group's maxValueBytes (1Mi by default)";
      this.#report.uncacheable(subject, `the cache has not kept its ${bytes} bytes; ${cause}`);
    }
  }
}
