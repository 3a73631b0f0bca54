// Lets concurrent calls for one key share a request.
//
// A call never joins a batch that has started: its answer could predate a removal, by this process or another, that
// had returned before the call began. It joins the next batch, and the node coalesces batches safely.

import { clearTimeout, setTimeout } from "node:timers";

import { InFlight } from "./in-flight.js";

/** The next batch starts when an earlier one ends, or after this time, which doubles with each running batch. */
const FIRST_DELAY_MS = 50;
const MAX_DELAY_MS = 1000;

interface KeyState<C> {
  id: string;
  running: number;
  next: C[];
  timer?: NodeJS.Timeout;
}

export class Batches<C> {
  readonly #keys = new InFlight<string, KeyState<C>>();
  /** Their batches start together, in a microtask. */
  #starting: KeyState<C>[] = [];
  readonly #serve: (calls: C[]) => Promise<void>;

  /** `serve` must not reject. */
  constructor(serve: (calls: C[]) => Promise<void>) {
    this.#serve = serve;
  }

  add(id: string, call: C): void {
    const state = this.#keys.get(id);
    if (state === undefined) {
      const first = { id, running: 0, next: [call], timer: undefined };
      this.#keys.set(id, first);
      if (this.#starting.push(first) === 1) {
        void Promise.resolve().then(() => this.#startAll());
      }
    } else if (state.next.push(call) === 1) {
      const delay = Math.min(FIRST_DELAY_MS * 2 ** (state.running - 1), MAX_DELAY_MS);
      state.timer = setTimeout(() => this.#start(state), delay);
    }
  }

  #startAll(): void {
    const starting = this.#starting;
    this.#starting = [];
    starting.forEach((state) => this.#start(state));
  }

  #start(state: KeyState<C>): void {
    clearTimeout(state.timer);
    const calls = state.next;
    state.next = [];
    state.running++;
    void this.#serve(calls).then(() => {
      state.running--;
      if (state.next.length > 0) {
        this.#start(state);
      } else if (state.running === 0) {
        this.#keys.delete(state.id);
      }
    });
  }
}
