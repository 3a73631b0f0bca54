// Lets concurrent calls for one key share a request.
//
// A call never joins a batch that has started: its answer could predate a removal, by this process or another, that
// had returned before the call began. It joins the next batch, and the node coalesces batches safely.

import { clearTimeout, setTimeout } from "node:timers";

/** The next batch starts when an earlier one ends, or after this time, which doubles with each running batch. */
const FIRST_DELAY_MS = 50;
const MAX_DELAY_MS = 1000;

interface KeyState<C> {
  running: number;
  next: C[];
  timer?: NodeJS.Timeout;
}

export class Batches<C> {
  readonly #keys = new Map<string, KeyState<C>>();
  readonly #serve: (calls: C[]) => Promise<void>;

  /** `serve` must not reject. */
  constructor(serve: (calls: C[]) => Promise<void>) {
    this.#serve = serve;
  }

  add(id: string, call: C): void {
    const state = this.#keys.get(id) ?? { running: 0, next: [] };
    this.#keys.set(id, state);
    state.next.push(call);
    if (state.next.length > 1) {
      return;
    }
    if (state.running === 0) {
      void Promise.resolve().then(() => this.#start(id, state));
    } else {
      const delay = Math.min(FIRST_DELAY_MS * 2 ** (state.running - 1), MAX_DELAY_MS);
      state.timer = setTimeout(() => this.#start(id, state), delay);
    }
  }

  #start(id: string, state: KeyState<C>): void {
    clearTimeout(state.timer);
    state.running++;
    void this.#serve(state.next.splice(0)).then(() => {
      state.running--;
      if (state.next.length > 0) {
        this.#start(id, state);
      } else if (state.running === 0) {
        this.#keys.delete(id);
      }
    });
  }
}
