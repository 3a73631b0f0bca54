// Answers the requests that start in one tick in one tick, so that a DataLoader behind them still gets whole batches.
//
// A Get may wait for a load that waits for another of these answers. The time limits rule out that deadlock.

import { performance } from "node:perf_hooks";
import { clearImmediate, clearTimeout, setImmediate, setTimeout } from "node:timers";

/**
 * If no answer arrives for as long as the Gets have taken so far, the others probably wait for loads. A fixed time
 * would split a page at each pause of a node, and one that has used up its CPU quota pauses for up to 100 ms.
 */
const MIN_QUIET_MS = 10;
const MAX_QUIET_MS = 100;
const MAX_HOLD_MS = 250;

/** A result never waits for a load, so silence only means that its node is slow. */
type Requests = "gets" | "results";

export type SameTicks = Record<Requests, SameTick>;

export class SameTick {
  readonly #requests: Requests;
  #starting: Answers | undefined;

  constructor(requests: Requests) {
    this.#requests = requests;
  }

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

  /**
   * The same for a read that has its answer already. It also waits for a turn of the event loop: a loop of near hits
   * would otherwise keep the process from all I/O, and so from acknowledging invalidations.
   */
  joinAnswered(): Promise<void> {
    const answers = this.#starting ?? this.#startTick();
    return (answers.nextTurn ??= this.join(new Promise((resolve) => setImmediate(resolve))));
  }

  #startTick(): Answers {
    const answers = new Answers(this.#requests);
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
  nextTurn: Promise<void> | undefined;
  readonly #requests: Requests;
  readonly #start = performance.now();
  readonly #held: (() => void)[] = [];
  #heldSince = 0;
  #timer: NodeJS.Timeout | undefined;
  #check: NodeJS.Immediate | undefined;

  constructor(requests: Requests) {
    this.#requests = requests;
  }

  arrive(): Promise<void> {
    this.missing--;
    clearTimeout(this.#timer);
    clearImmediate(this.#check);
    const now = performance.now();
    if (this.#held.length === 0) {
      this.#heldSince = now;
    }
    const released = new Promise<void>((resolve) => this.#held.push(resolve));
    const waitMs = Math.ceil(Math.min(this.#quietMs(now), this.#heldSince + MAX_HOLD_MS - now));
    if (this.missing === 0 || waitMs <= 0) {
      this.#release();
    } else {
      // Timers run before I/O, so after a pause of this process, the responses have not been read yet.
      this.#timer = setTimeout(() => (this.#check = setImmediate(() => this.#release())), waitMs);
    }
    return released;
  }

  #quietMs(now: number): number {
    return this.#requests === "gets" ? Math.min(Math.max(now - this.#start, MIN_QUIET_MS), MAX_QUIET_MS) : Infinity;
  }

  #release(): void {
    this.#held.splice(0).forEach((resolve) => resolve());
  }
}
