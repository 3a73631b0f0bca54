// Bounds the connections of Gets, without letting those that wait for loads hold up hits or the Gets of a loader.

import { CacheError } from "./errors.js";

/** The Gets that are sent at a time. A burst of more waits here, instead of opening a connection for each. */
const SLOTS = 64;
/** After this time, a Get probably waits for a load, and passes its slot on. */
const SLOT_MS = 100;
/** How many may do that. With the slots, it stays below the usual limit of 1,024 open files. */
const MAX_WAITING = 700;

interface Queued {
  start(): void;
  refuse(error: Error): void;
}

export class GetSlots {
  readonly #timeoutMs: number;
  #free = SLOTS;
  #waiting = 0;
  /** A Set keeps its order, and removes its first item without moving the others. */
  readonly #queue = new Set<Queued>();
  #stall: NodeJS.Timeout | undefined;

  /** The queue is refused if it does not move for `timeoutMs`. */
  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  async run<T>(get: () => Promise<T>): Promise<T> {
    if (this.#free > 0) {
      this.#free--;
    } else {
      await new Promise<void>((start, refuse) => this.#enqueue({ start, refuse }));
    }
    let hasSlot = true;
    const timer = setTimeout(() => {
      if (this.#waiting < MAX_WAITING) {
        this.#waiting++;
        hasSlot = false;
        this.#release();
      } else {
        timer.refresh();
      }
    }, SLOT_MS);
    try {
      return await get();
    } finally {
      clearTimeout(timer);
      if (hasSlot) {
        this.#release();
      } else {
        this.#waiting--;
      }
    }
  }

  #enqueue(queued: Queued): void {
    this.#queue.add(queued);
    this.#stall ??= setTimeout(() => this.#refuseIfFull(), this.#timeoutMs).unref();
  }

  #refuseIfFull(): void {
    // Otherwise the event loop was blocked, and the queue is about to move.
    if (this.#waiting < MAX_WAITING && this.#queue.size > 0) {
      this.#stall?.refresh();
      return;
    }
    this.#stall = undefined;
    const error = new CacheError("unavailable", `${SLOTS + MAX_WAITING} reads of this client are already waiting`);
    this.#queue.forEach((queued) => queued.refuse(error));
    this.#queue.clear();
  }

  #release(): void {
    const [next] = this.#queue;
    if (next === undefined) {
      this.#free++;
      return;
    }
    this.#queue.delete(next);
    this.#stall?.refresh();
    next.start();
  }
}
