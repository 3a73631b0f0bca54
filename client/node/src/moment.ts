// A point in time whose age is never underestimated.

import { performance } from "node:perf_hooks";

export class Moment {
  readonly #monotonic = performance.now();
  readonly #wall = Date.now();

  get ageMs(): number {
    return this.ageAt(new Moment());
  }

  /** The monotonic clock can stop while the host is suspended, and the other can be set back. So the faster counts. */
  ageAt(now: Moment): number {
    return Math.max(now.#monotonic - this.#monotonic, now.#wall - this.#wall);
  }
}
