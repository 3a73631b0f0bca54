// Sends the removals that an application asks for, and has those repeated that fail.

import { untilAborted } from "./abort.js";
import { isUnavailable } from "./errors.js";
import type { FailedRemovals } from "./failed-removals.js";
import type { GroupApi } from "./group-api.js";
import { type Collection, pathOf, READ_THROUGH_ONLY } from "./messages.js";
import type { Report } from "./report.js";
import { fitsHeader, tagHeaders, TAGS_PER_HEADER } from "./tags.js";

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
    return this.#remove({ collection: "keys", names: [key], signal }, () => this.#api.remove("keys", key));
  }

  /** The first step of a `set`. */
  keyOfSet(key: string, signal: Signal, { failsFast = false } = {}): Promise<void> {
    const call = { collection: "keys", names: [key], signal, isOfSet: true } as const;
    return this.#remove(call, () => this.#api.remove("keys", key, READ_THROUGH_ONLY, failsFast));
  }

  prefix(prefix: string, signal: Signal): Promise<void> {
    return this.#remove({ collection: "prefixes", names: [prefix], signal }, () =>
      this.#api.remove("prefixes", prefix),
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
        const path = pathOf(this.#api.group, collection, name);
        this.#failed?.add({ collection, path, report: this.#report, isOfSet });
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
    const forHeaders = tags.filter(fitsHeader);
    const forPaths = tags.filter((tag) => !fitsHeader(tag));
    while (forHeaders.length > 0) {
      await this.#api.remove("tags", undefined, tagHeaders(forHeaders.splice(0, TAGS_PER_HEADER)));
    }
    for (const tag of forPaths) {
      await this.#api.remove("tags", tag);
    }
  }
}
