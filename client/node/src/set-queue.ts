// Keeps the calls of a key in order behind a `set` that nobody awaits, as one connection to Redis does.
//
// A set takes several requests. Otherwise it could store its value after a later removal by the same process.

interface Queued {
  send: () => Promise<void>;
  /** Until it starts, or a removal waits for it. */
  isReplaceable: boolean;
  done: Promise<void>;
}

export class SetQueue {
  readonly #last = new Map<string, Queued>();

  /** Replaces a set that has not started, so a key has at most two between its removals. */
  add(key: string, send: () => Promise<void>): Promise<void> {
    const last = this.#last.get(key);
    if (last?.isReplaceable) {
      last.send = send;
      return last.done;
    }
    const queued: Queued = { send, isReplaceable: true, done: this.wait(key).then(() => this.#run(key, queued)) };
    this.#last.set(key, queued);
    return queued.done;
  }

  /** Waits for the key's sets so far. Their errors go to their own callers. */
  async wait(key: string): Promise<void> {
    await this.#last.get(key)?.done.catch(() => {});
  }

  /** The same for a removal, which later sets must follow. */
  finish(key: string): Promise<void> {
    const last = this.#last.get(key);
    if (last !== undefined) {
      last.isReplaceable = false;
    }
    return this.wait(key);
  }

  async finishAll(): Promise<void> {
    await Promise.all([...this.#last.keys()].map((key) => this.finish(key)));
  }

  async #run(key: string, queued: Queued): Promise<void> {
    queued.isReplaceable = false;
    try {
      await queued.send();
    } finally {
      if (this.#last.get(key) === queued) {
        this.#last.delete(key);
      }
    }
  }
}
