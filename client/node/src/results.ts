// Sends the results of loads, offers one that is late again, and reports those that are not cached.

import { messageOf } from "./errors.js";
import type { NewEntry } from "./format.js";
import type { GroupApi } from "./group-api.js";
import type { Delivery, LoadAttempt } from "./load-attempt.js";
import type { Report } from "./report.js";
import type { Moment } from "./moment.js";
import { TtlCheck } from "./ttl-check.js";
import { waitAtMost } from "./wait-at-most.js";

const DEFAULT_MAX_VALUE_BYTES = 1 << 20;
/** No node accepts the result of a function that began earlier. */
const MAX_VIEW_AGE_MS = 60_000;
/** A late result may wait for other callers' loads that time out. With the default timeout, these take a minute. */
const MAX_LATE_GETS = 12;
/** How long its caller waits, so that its next call is a hit. It takes longer only behind another caller's load. */
const MAX_LATE_WAIT_MS = 250;

const EXPIRED =
  "its load had ended, because it took longer than the group's loadTimeoutMilliseconds or the client's " +
  "loadTimeoutMs, or a node has stopped. Such a result is cached only " +
  "within a minute, and if nothing may have invalidated its key meanwhile. " +
  "A function that reads its own key also waits that long";

export class Results {
  readonly #api: GroupApi;
  readonly #report: Report;
  readonly #ttls: TtlCheck;
  /** A node tells neither the group's limit nor that it has dropped a result, so larger ones are read back. */
  #fittingBytes = DEFAULT_MAX_VALUE_BYTES;

  constructor(api: GroupApi, report: Report) {
    this.#api = api;
    this.#report = report;
    this.#ttls = new TtlCheck(api, report);
  }

  /** `view` began before the value was read. Without one, a late result is lost. */
  async deliver(subject: string, key: string, attempt: LoadAttempt, entry: NewEntry, view?: Moment): Promise<void> {
    const delivery = await attempt.complete(entry);
    if (delivery.outcome === "accepted" || delivery.outcome === "sent" || view === undefined) {
      return this.#conclude(subject, key, entry, delivery);
    }
    const concluded = this.#deliverLate(key, entry, view).then((late) => this.#conclude(subject, key, entry, late));
    await waitAtMost(MAX_LATE_WAIT_MS, concluded);
  }

  async #deliverLate(key: string, entry: NewEntry, view: Moment): Promise<Delivery> {
    for (let gets = 0; gets < MAX_LATE_GETS && view.ageMs < MAX_VIEW_AGE_MS; gets++) {
      let answer;
      try {
        answer = await this.#api.offer(key, MAX_VIEW_AGE_MS - view.ageMs);
      } catch (error) {
        return { outcome: "lost", reason: messageOf(error) };
      }
      if (answer.kind === "entry") {
        // The result may have arrived although its answer has not.
        return { outcome: Buffer.compare(answer.entry.body, entry.body) === 0 ? "accepted" : "expired" };
      }
      if (answer.kind === "load") {
        if (!answer.attempt.covers(view)) {
          answer.attempt.end();
          break;
        }
        const delivery = await answer.attempt.complete(entry);
        // The attempt can be for another caller's load, which had little time left.
        if (delivery.outcome !== "expired") {
          return delivery;
        }
      }
    }
    return { outcome: "expired" };
  }

  async #conclude(subject: string, key: string, entry: NewEntry, delivery: Delivery): Promise<void> {
    if (delivery.outcome === "sent") {
      return;
    }
    if (delivery.outcome !== "accepted") {
      this.#report.lostResult(subject, delivery.outcome === "expired" ? EXPIRED : delivery.reason);
      return;
    }
    if (entry.body.length > this.#fittingBytes && entry.ttlMs !== 0) {
      await this.#checkSize(subject, key, entry.body.length);
    }
    await this.#ttls.check(subject, key, entry);
  }

  async #checkSize(subject: string, key: string, bytes: number): Promise<void> {
    let answer;
    try {
      answer = await this.#api.peek(key);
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
