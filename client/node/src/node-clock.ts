// A node's clock as the client knows it, on which the attempts of writes expire.

import { performance } from "node:perf_hooks";

import type { Attempt, NodeTime } from "./messages.js";

/** The node's clock may be this much slower. */
const RATE = 63 / 64;

export class NodeClock {
  #time: NodeTime | null = null;
  #receivedAt = 0;

  record(time: NodeTime | null): void {
    if (time) {
      this.#time = time;
      this.#receivedAt = performance.now();
    }
  }

  /** A time that the node has reached by the local `expiry`. Without any, it may refuse the attempt, and tell its time. */
  expiries(expiry: number): Attempt["expiries"] {
    if (this.#time === null) {
      return [];
    }
    const milliseconds = this.#time.milliseconds.toNumber() + Math.floor(RATE * (expiry - this.#receivedAt));
    return [{ process: this.#time.process, milliseconds: Math.max(milliseconds, 0) }];
  }
}
