// The recent invalidations by tag, by prefix and of a whole group. Hits check them, so that none scans the near cache.

import { LRUCache } from "lru-cache";

import type { Invalidation } from "./messages.js";

/** About two thousand short names. */
const MAX_BYTES = 128 << 10;
const NAME_OVERHEAD_BYTES = 48;

export class Tombstones {
  /** The sequence of the last one. */
  latest = 0;
  /** One that is forgotten covers everything, which costs only the copies that nobody has read since then. */
  #forgotten = 0;
  readonly #prefixLengths = new Set<number>();
  readonly #sequences = new LRUCache<string, number>({
    maxSize: MAX_BYTES,
    sizeCalculation: (_, name) => NAME_OVERHEAD_BYTES + name.length,
    noDisposeOnSet: true,
    dispose: (sequence) => (this.#forgotten = Math.max(this.#forgotten, sequence)),
  });

  add(sequence: number, { tags, prefixes, wholeGroup }: Invalidation): void {
    if (wholeGroup || tags.length > 0 || prefixes.length > 0) {
      this.latest = sequence;
    }
    if (wholeGroup) {
      this.#forgotten = sequence;
    }
    for (const tag of tags) {
      this.#sequences.set(`tag ${tag}`, sequence);
    }
    for (const prefix of prefixes) {
      this.#sequences.set(prefixName(prefix), sequence);
      this.#prefixLengths.add(prefix.length);
    }
  }

  /** Whether an invalidation with a sequence above `since` may apply to an entry. */
  cover(key: string, tags: readonly string[], since: number): boolean {
    const isLater = (name: string) => (this.#sequences.peek(name) ?? 0) > since;
    const bytes = Buffer.from(key);
    return (
      this.#forgotten > since ||
      tags.some((tag) => isLater(`tag ${tag}`)) ||
      [...this.#prefixLengths].some((end) => end <= bytes.length && isLater(prefixName(bytes.subarray(0, end))))
    );
  }
}

/** By bytes, because the prefix of another client can end inside a character. */
function prefixName(prefix: Uint8Array): string {
  return `prefix ${Buffer.from(prefix).toString("latin1")}`;
}
