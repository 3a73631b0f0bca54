// Spreads requests over the nodes, and resends them if a node fails.
//
// Every request of this client is safe to resend, and to arrive late: a Get changes nothing, a removal only causes a
// load, and a token is valid once and only until its key is removed. That is why the client never sends a PUT.

import { performance } from "node:perf_hooks";

import { Address, parseAddress } from "./address.js";
import { Endpoint } from "./endpoint.js";
import { CacheError, messageOf } from "./errors.js";
import { errorOf, isWrongPort, problemOf, type Request, type Response } from "./messages.js";
import type { ClientOptions } from "./options.js";
import { Transport } from "./transport.js";

/** Enough for a connection that was closed while idle and a node that is down, and bounds the wait in an outage. */
const MAX_ATTEMPTS = 3;

interface Attempts {
  /** The node to try first. */
  preferred?: Endpoint;
  /** For all attempts together, on the clock of `performance.now`. */
  deadline?: number;
}

export interface Reply {
  response: Response;
  endpoint: Endpoint;
}

export class Cluster {
  /** Called when a node answers after a request that none has answered. */
  onRecovery = () => {};
  readonly #addresses: Address[];
  #turn = Math.floor(Math.random() * 1000);
  #isDown = false;

  constructor(addresses: readonly string[], options: ClientOptions, nodeTimeoutMs: number) {
    const transport = new Transport(options);
    const urls = addresses.map((address) => parseAddress(address.trim(), options.tls !== undefined));
    const suspectAll = () => this.#endpoints().forEach((endpoint) => endpoint.suspect());
    this.#addresses = urls.map(
      (url) => new Address(url, (ip) => new Endpoint({ url, ip }, transport, nodeTimeoutMs, suspectAll), nodeTimeoutMs),
    );
  }

  /** Whether no node has answered the last request. */
  get isDown(): boolean {
    return this.#isDown;
  }

  /** Throws a CacheError with the code `unavailable` if no node answers. */
  async send(request: Request, { preferred, deadline = Infinity }: Attempts = {}): Promise<Reply> {
    const tried = new Set<Endpoint>();
    let failure: string | undefined;
    for (let attempt = 0; attempt < MAX_ATTEMPTS && performance.now() < deadline; attempt++) {
      const endpoint = attempt === 0 && preferred?.isHealthy ? preferred : await this.#choose(tried);
      if (endpoint === undefined) {
        break;
      }
      tried.add(endpoint);
      try {
        const timeoutMs = Math.max(1, Math.min(request.timeoutMs, deadline - performance.now()));
        const response = await endpoint.send({ ...request, timeoutMs });
        if (!isFailureOfNode(response)) {
          this.#noteAnswer();
          return { response, endpoint };
        }
        failure = `${endpoint.name}: ${errorOf(response).message}`;
      } catch (error) {
        failure = `${endpoint.name}: ${messageOf(error)}`;
      }
      endpoint.avoid();
    }
    this.#isDown = true;
    throw new CacheError("unavailable", failure ?? this.#whyNoAttempt());
  }

  /** Waits for the probes of hung nodes that are under way, and returns whether one of those nodes is back. */
  async waitForProbes(): Promise<boolean> {
    const hung = this.#endpoints().filter((endpoint) => endpoint.isHung);
    await Promise.all(hung.map((endpoint) => endpoint.probing));
    return hung.some((endpoint) => !endpoint.isHung);
  }

  #noteAnswer(): void {
    if (this.#isDown) {
      this.#isDown = false;
      this.onRecovery();
    }
  }

  async #choose(tried: Set<Endpoint>): Promise<Endpoint | undefined> {
    const hasHealthy = this.#endpoints().some((endpoint) => endpoint.isHealthy);
    const lookups = this.#addresses.map((address) => address.refresh(!hasHealthy));
    if (!hasHealthy) {
      await this.#waitForLookups(lookups);
    } else if (lookups.some((lookup) => lookup !== undefined)) {
      await Promise.all(lookups);
    }
    const usable = [];
    for (const endpoint of this.#endpoints()) {
      if (endpoint.isHung) {
        endpoint.probe();
      } else {
        usable.push(endpoint);
      }
    }
    const untried = usable.filter((endpoint) => !tried.has(endpoint));
    const healthy = untried.filter((endpoint) => endpoint.isHealthy);
    const best = [healthy, untried, usable].find((endpoints) => endpoints.length > 0);
    return best?.[this.#turn++ % best.length];
  }

  /** Waits until one lookup has found a healthy node, or all have ended. */
  async #waitForLookups(lookups: (Promise<void> | undefined)[]): Promise<void> {
    await new Promise<void>((resolve) => {
      const checks = lookups.map(async (lookup) => {
        await lookup;
        if (this.#endpoints().some((endpoint) => endpoint.isHealthy)) {
          resolve();
        }
      });
      void Promise.all(checks).then(() => resolve());
    });
  }

  #endpoints(): Endpoint[] {
    // Several times as fast as flatMap.
    return ([] as Endpoint[]).concat(...this.#addresses.map((address) => address.endpoints));
  }

  #whyNoAttempt(): string {
    if (this.#endpoints().length === 0) {
      return this.#addresses.map((address) => address.failure).join("; ");
    }
    return "no node has answered in time";
  }
}

/** True if another node may do better. It would not for an overloaded cache or a failed load. */
function isFailureOfNode(response: Response): boolean {
  return isWrongPort(response) || (response.status >= 500 && ["not-ready", ""].includes(problemOf(response).type));
}
