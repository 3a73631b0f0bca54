// The copies that nodes have lent to a client, for all its groups.

import { LRUCache } from "lru-cache";

import type { Copy } from "./lease.js";
import { Moment } from "./moment.js";

/** The objects of a copy, and its share of the cache's own. */
const COPY_OVERHEAD_BYTES = 600;
const TAG_OVERHEAD_BYTES = 32;
/** Most misses of a full cache are for cold keys, whose loans would cost CPU time and evict the hot ones. */
const MISSES_PER_LOAN = 8;

export class NearCache {
  readonly #copies: LRUCache<string, Copy>;
  /** The start of the ids of each group that has lent. The reads of other groups need no lookup. */
  readonly #prefixes = new Map<string, string>();
  /** Whether the last copy that was stored has evicted another. */
  #isFull = false;

  constructor(maxBytes: number) {
    this.#copies = new LRUCache({
      maxSize: maxBytes,
      sizeCalculation: bytesOf,
      dispose: (_copy, _id, reason) => (this.#isFull ||= reason === "evict"),
    });
  }

  /** Returns the key's copy if it may be served at this moment. */
  find(group: string, key: string): Copy | undefined {
    const copy = this.#lookUp(group, key);
    return copy?.lease.allows(copy, key, new Moment()) ? copy : undefined;
  }

  /** Whether a miss should ask for a loan. A full cache replaces its invalid copies, and samples other keys. */
  wants(group: string, key: string): boolean {
    return !this.#isFull || Math.random() * MISSES_PER_LOAN < 1 || this.#lookUp(group, key) !== undefined;
  }

  set(group: string, key: string, copy: Copy): void {
    this.#isFull = false;
    const prefix = this.#prefixes.get(group) ?? `${this.#prefixes.size} `;
    this.#prefixes.set(group, prefix);
    this.#copies.set(prefix + key, copy);
  }

  delete(group: string, key: string): void {
    const prefix = this.#prefixes.get(group);
    if (prefix !== undefined) {
      this.#copies.delete(prefix + key);
    }
  }

  #lookUp(group: string, key: string): Copy | undefined {
    const prefix = this.#prefixes.get(group);
    return prefix === undefined ? undefined : this.#copies.get(prefix + key);
  }
}

function bytesOf({ body, contentType, tags }: Copy, id: string): number {
  const tagBytes = tags.reduce((sum, tag) => sum + TAG_OVERHEAD_BYTES + tag.length, 0);
  return COPY_OVERHEAD_BYTES + id.length + body.length + contentType.length + tagBytes;
}
