// Bounds the Gets that are under way, without letting those that wait for loads hold up hits or the Gets of a loader.
//
// A token expires while its response and its result wait behind other requests, in this process or at a node. So the
// number of slots follows the time that results take, as a congestion window does.

import { performance } from "node:perf_hooks";
import { clearImmediate, clearTimeout, setImmediate, setTimeout } from "node:timers";

import { CacheError } from "./errors.js";
import type { Timeouts } from "./options.js";

/** The Gets that are sent at a time. A burst of more waits here, instead of opening a connection for each. */
const MAX_SLOTS = 64;
const MIN_SLOTS = 4;
/** A new process is slow, because it has neither connections nor compiled code. */
const FIRST_SLOTS = 16;
/** Shares of renewMs. A fast Get adds a slot, and a slow result halves them. */
const FAST = 1 / 8;
const SLOW = 1 / 4;
/** If no Get has ended for this long, they probably wait for loads, and pass their slots on. */
const CHECK_MS = 100;
/** While others end or results are under way, the cache may just be slow. A Get then waits this long. */
const MAX_SLOT_MS = 1000;
/** How many may do that. With the slots, it stays below the usual limit of 1,024 open files. */
const MAX_WAITING = 700;

interface Queued {
  start(): void;
  refuse(error: Error): void;
}

export class GetSlots {
  readonly #timeoutMs: number;
  readonly #renewMs: number;
  #slots = FIRST_SLOTS;
  /** The Gets that have a slot, and the results. */
  #gets = 0;
  #results = 0;
  #waiting = 0;
  #ended = 0;
  /** A Set keeps its order, and removes its first item without moving the others. */
  readonly #queue = new Set<Queued>();
  #stall: NodeJS.Timeout | undefined;

  /** The queue is refused if it does not move for the node timeout. */
  constructor({ nodeTimeoutMs, renewMs }: Pick<Timeouts, "nodeTimeoutMs" | "renewMs">) {
    this.#timeoutMs = nodeTimeoutMs;
    this.#renewMs = renewMs;
  }

  async run<T>(get: () => Promise<T>): Promise<T> {
    if (this.#hasFreeSlot()) {
      this.#gets++;
    } else {
      await new Promise<void>((start, refuse) => this.#enqueue({ start, refuse }));
    }
    const start = performance.now();
    let hasSlot = true;
    const stopWatching = this.#watch(() => {
      hasSlot = false;
      this.#gets--;
      this.#waiting++;
      this.#startQueued();
    });
    try {
      return await get();
    } finally {
      stopWatching();
      this.#ended++;
      if (hasSlot) {
        this.#gets--;
      } else {
        this.#waiting--;
      }
      if (performance.now() - start < FAST * this.#renewMs) {
        this.#addSlot();
      }
      this.#startQueued();
    }
  }

  /**
   * A result never waits for a slot, but takes one from the Gets. Otherwise a burst of misses would collect tokens
   * faster than it returns them, and they would expire.
   */
  async runResult<T>(send: () => Promise<T>): Promise<T> {
    const start = performance.now();
    this.#results++;
    try {
      return await send();
    } finally {
      this.#results--;
      // Unlike a Get, it waits for no load.
      if (performance.now() - start > SLOW * this.#renewMs) {
        this.#slots = Math.max(Math.floor(this.#slots / 2), MIN_SLOTS);
      }
      this.#startQueued();
    }
  }

  /** Calls `passOn` once a Get seems to wait for a load. Returns the function that stops watching. */
  #watch(passOn: () => void): () => void {
    let ended = this.#ended;
    let heldMs = 0;
    let check: NodeJS.Immediate | undefined;
    const timer = setTimeout(() => {
      // Timers run before I/O, so after a pause of this process, the responses have not been read yet.
      check = setImmediate(() => {
        heldMs += CHECK_MS;
        const isQuiet = ended === this.#ended && this.#results === 0;
        ended = this.#ended;
        if (this.#waiting >= MAX_WAITING || (!isQuiet && heldMs < MAX_SLOT_MS)) {
          timer.refresh();
          return;
        }
        // With few slots, the hits behind many waiting Gets would take long to get one.
        if (isQuiet) {
          this.#addSlot();
        }
        passOn();
      });
    }, CHECK_MS);
    return () => {
      clearTimeout(timer);
      clearImmediate(check);
    };
  }

  #hasFreeSlot(): boolean {
    return this.#gets + this.#results < this.#slots;
  }

  #addSlot(): void {
    this.#slots = Math.min(this.#slots + 1, MAX_SLOTS);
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
    const error = new CacheError(
      "unavailable",
      `${this.#gets + this.#waiting} reads of this client are already waiting`,
    );
    this.#queue.forEach((queued) => queued.refuse(error));
    this.#queue.clear();
  }

  #startQueued(): void {
    for (const next of this.#queue) {
      if (!this.#hasFreeSlot()) {
        return;
      }
      this.#queue.delete(next);
      this.#stall?.refresh();
      this.#gets++;
      next.start();
    }
  }
}
