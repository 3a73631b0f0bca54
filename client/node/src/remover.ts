// Sends the removals that an application asks for, and has those repeated that fail.

import { isUnavailable } from "./errors.js";
import type { FailedRemovals } from "./failed-removals.js";
import type { GroupApi } from "./group-api.js";
import { type Collection, pathOf } from "./messages.js";
import type { Report } from "./report.js";
import { fitsHeader, tagHeaders, TAGS_PER_HEADER } from "./tags.js";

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

  key(key: string, headers = {}): Promise<void> {
    return this.#remove("keys", [key], () => this.#api.remove("keys", key, headers));
  }

  prefix(prefix: string): Promise<void> {
    return this.#remove("prefixes", [prefix], () => this.#api.remove("prefixes", prefix));
  }

  tags(tags: readonly string[]): Promise<void> {
    return this.#remove("tags", tags, () => this.#sendTags(tags));
  }

  async #remove(collection: Collection, names: readonly string[], send: () => Promise<void>): Promise<void> {
    if (this.#isOff) {
      return;
    }
    try {
      await send();
    } catch (error) {
      if (isUnavailable(error)) {
        for (const name of names) {
          this.#failed?.add({ collection, path: pathOf(this.#api.group, collection, name), report: this.#report });
        }
      }
      throw error;
    }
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
