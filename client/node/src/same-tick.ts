// Answers the requests that start in one tick in one tick, so that a DataLoader behind them still gets whole batches.
//
// A request may wait for a load that waits for another of these answers. The time limits rule out that deadlock.

import { performance } from "node:perf_hooks";
import { clearImmediate, clearTimeout, setImmediate, setTimeout } from "node:timers";

/** If no answer arrives for this long, the others probably wait for loads. */
const QUIET_MS = 10;
const MAX_HOLD_MS = 250;

export class SameTick {
  #starting: Answers | undefined;

  /** Settles like the request, but together with the others of this tick. A lone request never waits. */
  async join<T>(request: Promise<T>): Promise<T> {
    const answers = this.#starting ?? this.#startTick();
    answers.missing++;
    try {
      return await request;
    } finally {
      // A test runner may have replaced `nextTick`.
      this.#endTick(answers);
      await answers.arrive();
    }
  }

  #startTick(): Answers {
    const answers = new Answers();
    this.#starting = answers;
    // From a promise, it runs after all others that are ready, however deeply the calls are nested.
    void Promise.resolve().then(() => process.nextTick(() => this.#endTick(answers)));
    return answers;
  }

  #endTick(answers: Answers): void {
    if (this.#starting === answers) {
      this.#starting = undefined;
    }
  }
}

/** Those of one tick. */
class Answers {
  missing = 0;
  readonly #held: (() => void)[] = [];
  #heldSince = 0;
  #timer: NodeJS.Timeout | undefined;
  #check: NodeJS.Immediate | undefined;

  arrive(): Promise<void> {
    this.missing--;
    clearTimeout(this.#timer);
    clearImmediate(this.#check);
    if (this.#held.length === 0) {
      this.#heldSince = performance.now();
    }
    const released = new Promise<void>((resolve) => this.#held.push(resolve));
    if (this.missing === 0 || performance.now() - this.#heldSince >= MAX_HOLD_MS) {
      this.#release();
    } else {
      // Timers run before I/O, so after a pause of this process, the responses have not been read yet.
      this.#timer = setTimeout(() => (this.#check = setImmediate(() => this.#release())), QUIET_MS);
    }
    return released;
  }

  #release(): void {
    this.#held.splice(0).forEach((resolve) => resolve());
  }
}
