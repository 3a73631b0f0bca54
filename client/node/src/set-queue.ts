// Keeps the calls of a key in order behind a `set` that nobody awaits, as one connection to Redis does.
//
// A set takes several requests. Otherwise it could store its value after a later removal by the same process.

interface Queued {
  /** Until it starts. */
  send: (() => Promise<void>) | undefined;
  done: Promise<void>;
}

export class SetQueue {
  readonly #last = new Map<string, Queued>();

  /** Replaces a set that has not started, so a key has at most two. */
  add(key: string, send: () => Promise<void>): Promise<void> {
    const last = this.#last.get(key);
    if (last?.send !== undefined) {
      last.send = send;
      return last.done;
    }
    const queued: Queued = { send, done: this.wait(key).then(() => this.#run(key, queued)) };
    this.#last.set(key, queued);
    return queued.done;
  }

  /** Waits for the key's sets so far. Their errors go to their own callers. */
  async wait(key: string): Promise<void> {
    await this.#last.get(key)?.done.catch(() => {});
  }

  async waitForAll(): Promise<void> {
    await Promise.all([...this.#last.keys()].map((key) => this.wait(key)));
  }

  async #run(key: string, queued: Queued): Promise<void> {
    const { send } = queued;
    queued.send = undefined;
    try {
      await send?.();
    } finally {
      if (this.#last.get(key) === queued) {
        this.#last.delete(key);
      }
    }
  }
}
