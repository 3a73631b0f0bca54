// The moment at which a function began, and so the earliest at which it may have read its source.

import { performance } from "node:perf_hooks";

export class SourceView {
  readonly #monotonic = performance.now();
  readonly #wall = Date.now();

  /** The monotonic clock can stop while the host is suspended, and the other can be set back. So the faster counts. */
  get ageMs(): number {
    return Math.max(performance.now() - this.#monotonic, Date.now() - this.#wall);
  }
}
