// A node's request to load a key, and the ways to end it.

import { performance } from "node:perf_hooks";

import { messageOf } from "./errors.js";
import { CODES, Failure, reasonOf } from "./failure.js";
import type { Entry, NewEntry } from "./format.js";
import { entryOf, type GetResponse, type GetterRequest, type GetterResult } from "./messages.js";
import type { Session } from "./session.js";
import type { Moment } from "./moment.js";

/** The node passes no more of an error message on. */
const MAX_MESSAGE_LENGTH = 1024;
const PART_BYTES = 64 << 10;
/** The reasons with which a call fails if its load has ended without this attempt's result. */
const TOO_LATE = ["DEADLINE", "LOADER_FAILED", "NOT_CACHED"];

export type Delivery =
  /** A refresh is only "sent": the node does not say when it has cached the value. */
  { outcome: "accepted" } | { outcome: "sent" } | { outcome: "expired" } | { outcome: "lost"; reason: string };

export class LoadAttempt {
  readonly id: number;
  readonly callId: number;
  /** That of the call. In a refresh, it is the old value, and arrives at once. */
  answer: GetResponse | Failure | undefined;
  /** Whether the node has memory for the value that was announced. */
  isReady = false;
  readonly #session: Session;
  readonly #expiry: number;
  /** 0 if the node allows no earlier view. */
  readonly #maxViewAgeMs: number;
  readonly #announceAboveBytes: number;
  #hasResult = false;

  constructor(session: Session, { callId, attempts: [attempt], timeoutMs, announceAboveBytes }: GetterRequest) {
    this.id = attempt.id.toNumber();
    this.callId = callId.toNumber();
    this.#session = session;
    this.#expiry = performance.now() + timeoutMs.toNumber();
    this.#maxViewAgeMs = attempt.maxViewAgeMs.toNumber();
    this.#announceAboveBytes = announceAboveBytes || Infinity;
  }

  /** Whether nothing has invalidated the key since the view began. */
  covers(view: Moment): boolean {
    return view.ageMs < this.#maxViewAgeMs;
  }

  async complete(entry: NewEntry): Promise<Delivery> {
    try {
      if (entry.body.length > this.#announceAboveBytes && this.#takesResult) {
        await this.#announce(entry.body.length);
      }
      if (!this.#takesResult) {
        return { outcome: "expired" };
      }
      this.#sendValue(entry);
      if (this.answer !== undefined) {
        await this.#session.probe();
        return { outcome: "sent" };
      }
      await this.#session.nextEvent(this);
      return { outcome: this.#session.isOpen(this) ? "accepted" : "expired" };
    } catch (error) {
      return TOO_LATE.includes(reasonOf(error))
        ? { outcome: "expired" }
        : { outcome: "lost", reason: messageOf(error) };
    } finally {
      this.end();
    }
  }

  /**
   * Releases all waiting callers at once: passing the load on would make them fail one after the other. Returns the
   * entry that they get instead of the failure, if there is one.
   */
  async fail(message: string): Promise<Entry | undefined> {
    if (this.#takesResult) {
      const failure = { code: CODES.indexOf("UNKNOWN"), message: message.slice(0, MAX_MESSAGE_LENGTH) };
      this.#sendResult({ attemptId: this.id, failure });
      if (this.answer === undefined) {
        await this.#session.nextEvent(this).catch(() => {});
      }
    }
    this.end();
    return this.answer instanceof Failure ? undefined : entryOf(this.answer);
  }

  /** Without a result, this passes the load to the next caller. */
  end(): void {
    if (!this.#hasResult && this.#session.isOpen(this)) {
      this.#sendResult({ attemptId: this.id, declined: {} });
    }
    this.#session.forget(this);
  }

  get #takesResult(): boolean {
    return this.#session.isOpen(this) && performance.now() < this.#expiry && !(this.answer instanceof Failure);
  }

  async #announce(announcedBytes: number): Promise<void> {
    this.#session.sendResult({ attemptId: this.id, announcedBytes });
    while (!this.isReady && this.#takesResult) {
      await this.#session.nextEvent(this);
    }
  }

  #sendValue({ body, contentType, tags, ttlMs }: NewEntry): void {
    let value = body;
    for (; value.length > PART_BYTES; value = value.subarray(PART_BYTES)) {
      this.#session.sendResult({ attemptId: this.id, part: value.subarray(0, PART_BYTES) });
    }
    this.#sendResult({ attemptId: this.id, value, contentType, tags, ttlMs });
  }

  #sendResult(result: GetterResult): void {
    this.#hasResult = true;
    this.#session.sendResult(result);
  }
}
