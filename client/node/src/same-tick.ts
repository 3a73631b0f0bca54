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
  join<T>(request: Promise<T>): Promise<T> {
    const answers = this.#starting ?? this.#startTick();
    answers.missing++;
    return new Promise((resolve) => {
      const arrive = (settle: () => void) => {
        // A test runner may have replaced `nextTick`.
        this.#endTick(answers);
        answers.arrive(settle);
      };
      request.then(
        (answer) => arrive(() => resolve(answer)),
        () => arrive(() => resolve(request)),
      );
    });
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
  #held: (() => void)[] = [];
  #heldSince = 0;
  #heldUntil = 0;
  #timer: NodeJS.Timeout | undefined;
  #check: NodeJS.Immediate | undefined;

  constructor(requests: Requests) {
    this.#requests = requests;
  }

  arrive(settle: () => void): void {
    this.#held.push(settle);
    if (--this.missing === 0) {
      return this.#release();
    }
    const now = performance.now();
    if (this.#held.length === 1) {
      this.#heldSince = now;
    }
    this.#heldUntil = Math.min(now + this.#quietMs(now), this.#heldSince + MAX_HOLD_MS);
    if (this.#heldUntil <= now) {
      this.#release();
    } else if (this.#held.length === 1) {
      this.#startTimer(now);
    }
  }

  /** Later answers do not move the timer, but have it started again. */
  #startTimer(now: number): void {
    const until = this.#heldUntil;
    const check = () => {
      const later = performance.now();
      if (this.#heldUntil > Math.max(until, later)) {
        this.#startTimer(later);
      } else {
        this.#release();
      }
    };
    // Timers run before I/O, so after a pause of this process, the responses have not been read yet.
    this.#timer = setTimeout(() => (this.#check = setImmediate(check)), Math.ceil(until - now));
  }

  #quietMs(now: number): number {
    return this.#requests === "gets" ? Math.min(Math.max(now - this.#start, MIN_QUIET_MS), MAX_QUIET_MS) : Infinity;
  }

  #release(): void {
    clearTimeout(this.#timer);
    clearImmediate(this.#check);
    const held = this.#held;
    this.#held = [];
    held.forEach((settle) => settle());
  }
}
