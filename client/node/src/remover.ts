// Sends the removals that an application asks for, and has those repeated that fail.

import { untilAborted } from "./abort.js";
import { isUnavailable } from "./errors.js";
import type { FailedRemovals } from "./failed-removals.js";
import type { Collection, GroupApi } from "./group-api.js";
import { READ_THROUGH_ONLY } from "./removal-attempts.js";
import type { Report } from "./report.js";
import { isTooLong, MAX_TAGS } from "./tags.js";

type Signal = AbortSignal | undefined;

interface Call {
  collection: Collection;
  names: readonly string[];
  signal: Signal;
  isOfSet?: boolean;
}

export class Remover {
  readonly #api: GroupApi;
  readonly #report: Report;
  readonly #failed: FailedRemovals | undefined;
  readonly #isOff: boolean;

  constructor(api: GroupApi, report: Report, failed: FailedRemovals | undefined, isOff: boolean) {
    this.#api = api;
    this.#report = report;
    this.#failed = failed;
    this.#isOff = isOff;
  }

  key(key: string, signal: Signal): Promise<void> {
    return this.#remove({ collection: "keys", names: [key], signal }, () => this.#api.removeKey(key));
  }

  /** The first step of a `set`. */
  keyOfSet(key: string, signal: Signal, { failsFast = false } = {}): Promise<void> {
    const call = { collection: "keys", names: [key], signal, isOfSet: true } as const;
    return this.#remove(call, () => this.#api.removeKey(key, READ_THROUGH_ONLY, failsFast));
  }

  prefix(prefix: string, signal: Signal): Promise<void> {
    return this.#remove({ collection: "prefixes", names: [prefix], signal }, () =>
      this.#api.removeMatching("prefixes", [prefix]),
    );
  }

  tags(tags: readonly string[], signal: Signal): Promise<void> {
    return this.#remove({ collection: "tags", names: tags, signal }, () => this.#sendTags(tags));
  }

  /** The source has changed even if the caller has left, so an abort ends only the wait. */
  async #remove({ collection, names, signal, isOfSet }: Call, send: () => Promise<void>): Promise<void> {
    if (this.#isOff) {
      return signal?.throwIfAborted();
    }
    let isKept = false;
    const keep = () => {
      for (const name of isKept ? [] : names) {
        this.#failed?.add({ api: this.#api, collection, name, report: this.#report, isOfSet });
      }
      isKept = true;
    };
    const sent = send().catch((error: unknown) => {
      if (isUnavailable(error)) {
        keep();
      }
      throw error;
    });
    // After an abort, nobody learns the outcome. The list makes close() wait for it, and counts a loss.
    await untilAborted(signal, sent, keep);
  }

  async #sendTags(tags: readonly string[]): Promise<void> {
    const valid = tags.filter((tag) => !isTooLong(tag));
    while (valid.length > 0) {
      await this.#api.removeMatching("tags", valid.splice(0, MAX_TAGS));
    }
    // The node refuses a whole request for one such tag, which must not save the values of the others.
    for (const tag of tags.filter(isTooLong)) {
      await this.#api.removeMatching("tags", [tag]);
    }
  }
}
