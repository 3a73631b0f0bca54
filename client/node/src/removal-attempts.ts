// Sends the removal of a key as attempts, so that it cannot undo a later write in a key-value group, such as a lock.
// docs/design/resent-writes.md has the rules.

import { performance } from "node:perf_hooks";

import type { Connection } from "./connection.js";
import { Failure } from "./failure.js";
import { AttemptOutcome, REMOVE, type RemoveRequest, type RemoveResponse } from "./messages.js";
import type { Wait } from "./waiters.js";

const FIRST_LIFETIME_MS = 1000;

/**
 * With a source version, a key-value group refuses the removal of a key, which could free another caller's lock. It
 * always refuses tags and prefixes. Version 0 also keeps the version that a later removal has stated.
 */
export const READ_THROUGH_ONLY = 0;

/** The reason of a resent removal that a key-value group has not applied. */
export const OUTCOME_UNKNOWN = "OUTCOME_UNKNOWN";

export class RemovalAttempts {
  /** Until then, an attempt without a reply may still be applied. */
  unansweredUntil = -Infinity;
  readonly #request: Omit<RemoveRequest, "attempt">;
  #lifetimeMs = FIRST_LIFETIME_MS;
  #mayHaveApplied: boolean;

  constructor(request: Omit<RemoveRequest, "attempt">, isRepeat = false) {
    this.#request = request;
    this.#mayHaveApplied = isRepeat;
  }

  /** Sends attempts to one node, until one does not expire. */
  async send(connection: Connection, { timeoutMs, isBackground }: Wait): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    for (
      let leftMs = timeoutMs;
      leftMs > 0 && connection.takesCalls;
      leftMs = Math.ceil(deadline - performance.now())
    ) {
      const result = (await this.#sendOnce(connection, { timeoutMs: leftMs, isBackground }))?.attempt;
      connection.clock.record(result?.time ?? null);
      if (result?.outcome === AttemptOutcome.UNKNOWN) {
        const message = "the removal may have been applied, and a key-value group does not allow another attempt";
        throw new Failure(message, "unavailable", OUTCOME_UNKNOWN);
      }
      if (result?.outcome !== AttemptOutcome.EXPIRED) {
        return;
      }
      this.#lifetimeMs *= 2;
    }
    throw new Failure("each attempt has expired before it arrived");
  }

  async #sendOnce(connection: Connection, wait: Wait): Promise<RemoveResponse | null> {
    const expiry = performance.now() + Math.min(this.#lifetimeMs, wait.timeoutMs);
    const { group, key, sourceVersion } = this.#request;
    const attempt = { expiries: connection.clock.expiries(expiry), mayHaveApplied: this.#mayHaveApplied };
    const remove = { group, key, sourceVersion, attempt };
    try {
      // On the stream, a repeat could wait behind the application's removals.
      return wait.isBackground
        ? await connection.unary(REMOVE, remove, wait)
        : (await connection.removals.call({ remove }, wait)).remove;
    } catch (error) {
      if (error instanceof Failure && error.mayHaveApplied && connection.hasConnected) {
        // An attempt that is marked as resent changes nothing in a key-value group, so nobody waits for its expiry.
        if (error.reason === "" && !this.#mayHaveApplied && sourceVersion === undefined) {
          this.unansweredUntil = expiry;
        }
        this.#mayHaveApplied = true;
      }
      throw error;
    }
  }
}
