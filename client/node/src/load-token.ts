// Holds a load token: renews it while the load runs, and returns it with the result.

import { performance } from "node:perf_hooks";
import { clearInterval, setInterval } from "node:timers";

import type { Cluster, Reply } from "./cluster.js";
import type { Endpoint } from "./endpoint.js";
import { messageOf } from "./errors.js";
import type { Entry, NewEntry } from "./format.js";
import type { GetSlots } from "./get-slots.js";
import { entryOf, errorOf, type Response } from "./messages.js";
import type { SourceView } from "./source-view.js";

/** So a token survives a delay of three quarters of its period. */
const RENEWALS_PER_PERIOD = 4;
/** The node passes no more of an error message on. */
const MAX_MESSAGE_LENGTH = 1024;
/** A result up to this size arrives as soon as a renewal would. */
const SMALL_RESULT_BYTES = 64 * 1024;

export type Delivery = { outcome: "accepted" } | { outcome: "expired" } | { outcome: "lost"; reason: string };

export class LoadToken {
  readonly #cluster: Cluster;
  readonly #slots: GetSlots;
  readonly #path: string;
  readonly #token: string;
  /** Any other node would have to forward the token to this one. */
  readonly #issuer: Endpoint;
  readonly #timeoutMs: number;
  /** 0 if the node allows no earlier view. */
  readonly #maxViewAgeMs: number;
  readonly #renewals: NodeJS.Timeout;
  #isRenewing = false;

  constructor(cluster: Cluster, slots: GetSlots, path: string, { response, endpoint }: Reply, timeoutMs: number) {
    this.#cluster = cluster;
    this.#slots = slots;
    this.#path = path;
    this.#token = String(response.headers["groupcache-load-token"]);
    this.#issuer = endpoint;
    this.#timeoutMs = timeoutMs;
    this.#maxViewAgeMs = Number(response.headers["groupcache-max-view-age-ms"] ?? 0);
    const periodMs = Number(response.headers["groupcache-renew-ms"]);
    const expiry = performance.now() + Number(response.headers["groupcache-load-ms"]);
    this.#renewals = setInterval(() => void this.#renew(periodMs, expiry), periodMs / RENEWALS_PER_PERIOD).unref();
  }

  /** Whether nothing has invalidated the key since the view began. */
  covers(view: SourceView): boolean {
    return view.ageMs < this.#maxViewAgeMs;
  }

  async complete(entry: NewEntry): Promise<Delivery> {
    // Renewals behind it would be refused, and would only slow down a process or node that is already late.
    if (entry.body.length <= SMALL_RESULT_BYTES) {
      clearInterval(this.#renewals);
    }
    let reason;
    try {
      const response = await this.#return("loaded", entry.headers, entry.body);
      if (response.status === 204) {
        return { outcome: "accepted" };
      }
      if (response.status === 409) {
        return { outcome: "expired" };
      }
      reason = errorOf(response).message;
    } catch (error) {
      return { outcome: "lost", reason: messageOf(error) };
    } finally {
      clearInterval(this.#renewals);
    }
    // The node has rejected the request, so others still wait for the token.
    await this.fail(reason);
    return { outcome: "lost", reason };
  }

  /** Releases all waiting callers at once. Passing the token on would make them fail one after the other. */
  async fail(message: string): Promise<void> {
    await this.#giveUp("failed", {}, message);
  }

  /** The same, and returns the old entry if the waiting callers get that. */
  async failAndGet(message: string): Promise<Entry | undefined> {
    const response = await this.#giveUp("failed", { prefer: "return=representation" }, message);
    return response && entryOf(response);
  }

  /** Passes the load to the next caller. */
  async decline(): Promise<void> {
    await this.#giveUp("declined");
  }

  async #giveUp(operation: string, headers = {}, message = ""): Promise<Response | undefined> {
    clearInterval(this.#renewals);
    try {
      return await this.#return(operation, headers, Buffer.from(message.slice(0, MAX_MESSAGE_LENGTH)));
    } catch {
      // The token expires instead.
      return undefined;
    }
  }

  async #renew(periodMs: number, expiry: number): Promise<void> {
    // Overlapping renewals would multiply the work of a node that is already slow.
    if (this.#isRenewing) {
      return;
    }
    this.#isRenewing = true;
    try {
      if (performance.now() > expiry || (await this.#post("renew", periodMs)).status === 409) {
        clearInterval(this.#renewals);
      }
    } catch {
      // The next renewal may still be in time.
    }
    this.#isRenewing = false;
  }

  #return(operation: string, headers: Record<string, string>, body?: Uint8Array): Promise<Response> {
    return this.#slots.runResult(() => this.#post(operation, this.#timeoutMs, headers, body));
  }

  async #post(operation: string, timeoutMs: number, more = {}, body?: Uint8Array): Promise<Response> {
    const headers = { ...more, "groupcache-load-token": this.#token, "groupcache-operation": operation };
    const deadline = performance.now() + timeoutMs;
    const reply = await this.#cluster.send(
      {
        purpose: operation === "renew" ? "renewal" : "result",
        method: "POST",
        path: this.#path,
        headers,
        body,
        timeoutMs,
      },
      { preferred: this.#issuer, deadline },
    );
    return reply.response;
  }
}
