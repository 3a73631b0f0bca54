// Keeps reads and sets behind a removal that nobody awaits, as one connection to Redis does.

import { waitAtMost } from "./wait-at-most.js";

/** A removal takes longer only if a node has failed, and reads must go on then. */
const MAX_WAIT_MS = 1000;

export const ALL_KEYS = Symbol("all keys");

export class RunningRemovals {
  readonly #last = new Map<string | typeof ALL_KEYS, Promise<void>>();

  /** Returns the removal, whose error goes to its own caller. */
  add(key: string | typeof ALL_KEYS, removal: Promise<void>): Promise<void> {
    const ended = waitAtMost(MAX_WAIT_MS, removal)
      .catch(() => {})
      .then(() => {
        if (this.#last.get(key) === ended) {
          this.#last.delete(key);
        }
      });
    this.#last.set(key, ended);
    return removal;
  }

  /** Waits for the key's removals so far. */
  async wait(key: string): Promise<void> {
    const ofAllKeys = this.#last.get(ALL_KEYS);
    await this.#last.get(key);
    await ofAllKeys;
  }
}
