// Stores a value that the application already has, as the result of a load. Unlike a Set, that cannot undo a later
// write of any process, even if its caller has left.

import { abortable } from "./abort.js";
import { isUnavailable } from "./errors.js";
import type { Format, NewEntry } from "./format.js";
import type { Answer, GroupApi } from "./group-api.js";
import type { Reader } from "./reader.js";
import type { Remover } from "./remover.js";
import type { Report } from "./report.js";
import type { Results } from "./results.js";

export interface Write<T> {
  key: string;
  value: T;
  format: Format<T>;
  signal?: AbortSignal;
}

export class Writer {
  readonly #api: GroupApi;
  readonly #report: Report;
  readonly #results: Results;
  readonly #reader: Reader;
  readonly #remover: Remover;
  readonly #bypass: () => boolean;

  constructor(
    api: GroupApi,
    report: Report,
    results: Results,
    reader: Reader,
    remover: Remover,
    bypass: () => boolean,
  ) {
    this.#api = api;
    this.#report = report;
    this.#results = results;
    this.#reader = reader;
    this.#remover = remover;
    this.#bypass = bypass;
  }

  async set<T>(write: Write<T>): Promise<void> {
    const entry = this.#entryOf("set", write);
    await this.#remover.keyOfSet(write.key, write.signal);
    await abortable(write.signal, async () => entry && this.#store("set", write, entry));
  }

  /**
   * Encodes the value now, and returns a `set` for later that neither holds up nor fails a request in an outage.
   * It leaves a new entry alone if `isSame` accepts that. Each removal makes readers miss, who then set the key again,
   * so a hot key would otherwise never stay cached.
   */
  prepareSet<T>(write: Write<T>, isSame: (cached: T) => boolean): () => Promise<void> {
    const entry = this.#entryOf("set", write);
    return async () => {
      if (entry !== undefined && (await this.#isJustStored(write, isSame))) {
        return;
      }
      try {
        await this.#remover.keyOfSet(write.key, write.signal, { failsFast: true });
      } catch (error) {
        return this.#reportOutage("set", error);
      }
      if (entry !== undefined) {
        await this.#store("set", write, entry);
      }
    };
  }

  async setIfAbsent<T>(write: Write<T>): Promise<void> {
    await abortable(write.signal, async () => {
      const entry = this.#entryOf("setIfAbsent", write);
      const answer = entry && (await this.#store("setIfAbsent", write, entry));
      // Otherwise an entry of another version would be a miss until it expires.
      if (answer?.kind === "entry" && !write.format.canDecode(answer.entry)) {
        this.#reader.replace(write.key, answer.ageSeconds);
      }
    });
  }

  async #isJustStored<T>({ key, format }: Write<T>, isSame: (cached: T) => boolean): Promise<boolean> {
    try {
      const answer = await this.#api.peek(key);
      return answer.kind === "entry" && answer.ageSeconds === 0 && isSame(format.decode(answer.entry));
    } catch {
      // The removal replaces an undecodable entry, and reports an outage.
      return false;
    }
  }

  #entryOf<T>(subject: string, { value, format }: Write<T>): NewEntry | undefined {
    const encoded = this.#bypass() ? undefined : format.encode(value);
    if (encoded?.outcome === "uncacheable") {
      this.#report.uncacheable(subject, encoded.reason);
      return undefined;
    }
    return encoded?.entry;
  }

  /** Returns the answer to the offer to load, if there is one. */
  async #store<T>(subject: string, { key, signal }: Write<T>, entry: NewEntry): Promise<Answer | undefined> {
    let answer;
    try {
      answer = await this.#api.offer(key, this.#api.timeouts.nodeTimeoutMs);
    } catch (error) {
      this.#reportOutage(subject, error);
      return undefined;
    }
    if (answer.kind !== "load") {
      return answer;
    }
    // After an abort, the application may have written the key again before this load began.
    if (signal?.aborted) {
      answer.attempt.end();
    } else {
      await this.#results.deliver(subject, key, answer.attempt, entry);
    }
    return answer;
  }

  /** Throws any other error. */
  #reportOutage(subject: string, error: unknown): void {
    if (!isUnavailable(error)) {
      throw error;
    }
    this.#report.lostResult(subject, error.message);
  }
}
