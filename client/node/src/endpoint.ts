// One node as the client sees it: its requests, and whether it answers.

import { performance } from "node:perf_hooks";
import { clearInterval, setInterval } from "node:timers";

import type { Request, Response } from "./messages.js";
import type { Exchange, Target, Transport } from "./transport.js";

/** The node timeout is counted in ticks, so that a blocked event loop, which misses them, does not blame the node. */
const TICKS = 8;
/** A silent node is probed. If it does not answer that either, so are the others. */
const PROBE_TICK = 2;
const SUSPECT_TICK = 3;
/** For this long after a failure, other nodes are preferred. */
const AVOID_MS = 5000;

export class Endpoint {
  readonly #target: Target;
  readonly #transport: Transport;
  readonly #timeoutMs: number;
  readonly #onSuspect: () => void;
  readonly #exchanges = new Set<Exchange>();
  #ticker: NodeJS.Timeout | undefined;
  #silentTicks = 0;
  #probe: Promise<void> | undefined;
  #isSuspect = false;
  #isHung = false;
  #failedAt: number | undefined;

  constructor(target: Target, transport: Transport, timeoutMs: number, onSuspect: () => void) {
    this.#target = target;
    this.#transport = transport;
    this.#timeoutMs = timeoutMs;
    this.#onSuspect = onSuspect;
  }

  get ip(): string {
    return this.#target.ip;
  }

  get name(): string {
    return `${this.#target.url.host} (${this.#target.ip})`;
  }

  /** True from the node timeout until the next response. */
  get isHung(): boolean {
    return this.#isHung;
  }

  get isHealthy(): boolean {
    return !this.#isHung && (this.#failedAt === undefined || performance.now() - this.#failedAt >= AVOID_MS);
  }

  /** The probe that is under way. */
  get probing(): Promise<void> | undefined {
    return this.#probe;
  }

  avoid(): void {
    this.#failedAt = performance.now();
  }

  async send(request: Request): Promise<Response> {
    const exchange = this.#transport.send(this.#target, request);
    this.#exchanges.add(exchange);
    this.#startTicker();
    try {
      const response = await exchange.response;
      this.#heard();
      return response;
    } finally {
      this.#exchanges.delete(exchange);
    }
  }

  /** Another node seems to hang. If this one does too, both are given up together, and no call waits for each in turn. */
  suspect(): void {
    if (this.#isHung || this.#isSuspect) {
      return;
    }
    this.#isSuspect = true;
    this.#silentTicks = Math.max(this.#silentTicks, SUSPECT_TICK);
    this.#startTicker();
    this.probe();
  }

  /** A Get that waits for a load is silent too. A node that works answers this unknown path at once. */
  probe(): void {
    if (this.#probe !== undefined) {
      return;
    }
    const request = { purpose: "probe", method: "GET", path: "/", timeoutMs: this.#timeoutMs } as const;
    const { response } = this.#transport.send(this.#target, request);
    this.#probe = response.then(
      () => {
        this.#probe = undefined;
        this.#heard();
      },
      (error: NodeJS.ErrnoException) => {
        this.#probe = undefined;
        // A node that shuts down refuses connections, but still answers the requests that it has.
        if (error.code === "ECONNREFUSED") {
          this.#heard();
          this.avoid();
        }
      },
    );
  }

  #heard(): void {
    this.#silentTicks = 0;
    this.#isSuspect = false;
    this.#isHung = false;
  }

  #startTicker(): void {
    this.#ticker ??= setInterval(() => this.#tick(), this.#timeoutMs / TICKS).unref();
  }

  #tick(): void {
    if (this.#exchanges.size === 0 && !this.#isSuspect) {
      clearInterval(this.#ticker);
      this.#ticker = undefined;
      this.#silentTicks = 0;
      return;
    }
    this.#silentTicks++;
    if (this.#silentTicks >= TICKS) {
      this.#isHung = true;
      this.#isSuspect = false;
      this.#silentTicks = 0;
      for (const exchange of this.#exchanges) {
        exchange.fail(new Error(`no answer for ${this.#timeoutMs} ms`));
      }
    } else if (this.#silentTicks >= PROBE_TICK) {
      this.probe();
      if (this.#silentTicks === SUSPECT_TICK) {
        this.#onSuspect();
      }
    }
  }
}
