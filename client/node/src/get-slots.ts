// Bounds the connections of Gets, without letting those that wait for loads hold up hits or the Gets of a loader.

import { CacheError } from "./errors.js";

/** The Gets that are sent at a time. A burst of more waits here, instead of opening a connection for each. */
const SLOTS = 64;
/** If no Get has ended for this long, they probably wait for loads, and pass their slots on. */
const CHECK_MS = 100;
/** While others end, the cache may just be slow, and more Gets would make it slower. A Get then waits this long. */
const MAX_SLOT_MS = 1000;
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
  #ended = 0;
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
    let ended = this.#ended;
    let heldMs = 0;
    const timer = setTimeout(() => {
      heldMs += CHECK_MS;
      const isWaiting = ended === this.#ended || heldMs >= MAX_SLOT_MS;
      ended = this.#ended;
      if (isWaiting && this.#waiting < MAX_WAITING) {
        this.#waiting++;
        hasSlot = false;
        this.#release();
      } else {
        timer.refresh();
      }
    }, CHECK_MS);
    try {
      return await get();
    } finally {
      clearTimeout(timer);
      this.#ended++;
      if (hasSlot) {
        this.#release();
      } else {
        this.#waiting--;
      }
    }
  }

  /**
   * A result never waits for a slot, but takes one from the Gets. Otherwise a burst of misses would collect tokens
   * faster than it returns them, and they would expire.
   */
  async runResult<T>(send: () => Promise<T>): Promise<T> {
    this.#free--;
    try {
      return await send();
    } finally {
      this.#release();
    }
  }

  #enqueue(queued: Queued): void {
    this.#queue.add(queued);
    this.#stall ??= setTimeout(() => this.#refuseIfFull(), this.#timeoutMs).unref();
  }

  #refuseIfFull(): void {
    // Otherwise the queue is behind results or a blocked event loop, and will move again.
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
    if (next === undefined || this.#free < 0) {
      this.#free++;
      return;
    }
    this.#queue.delete(next);
    this.#stall?.refresh();
    next.start();
  }
}
