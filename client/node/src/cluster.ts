// Sends each request to the owner of its key, and to another node if that one fails.
//
// Every request of this client is safe to resend, and to arrive late: a Get changes nothing, a removal only causes a
// load, or else expires, and a result counts only on its own stream, and only until its key is removed.

import { performance } from "node:perf_hooks";

import { Address, parseAddress } from "./address.js";
import type { Connection } from "./connection.js";
import { Endpoint, type Surroundings } from "./endpoint.js";
import { CacheError, messageOf } from "./errors.js";
import { Failure } from "./failure.js";
import type { NearCache } from "./near-cache.js";
import type { ClientOptions, Timeouts } from "./options.js";
import { Placement } from "./placement.js";
import { Transport } from "./transport.js";

/** Enough for a connection that was closed while idle and a node that is down, and bounds the wait in an outage. */
const MAX_ATTEMPTS = 3;

export type Request<T> = (connection: Connection, timeoutMs: number) => Promise<T>;

interface Route {
  group: string;
  /** Without one, any node will do. */
  key?: string | undefined;
  /** For all attempts together, on the clock of `performance.now`. */
  deadline?: number;
}

export class Cluster {
  /** Called when a node answers after a request that none has answered. */
  onRecovery = () => {};
  readonly #addresses: Address[];
  readonly #placement = new Placement();
  /** Those of all addresses. */
  #endpoints: Endpoint[] = [];
  #lastGroup = "";
  #turn = Math.floor(Math.random() * 1000);
  #isDown = false;

  constructor(addresses: readonly string[], options: ClientOptions, timeouts: Timeouts, nearCache?: NearCache) {
    const transport = new Transport(options, timeouts);
    const urls = addresses.map((address) => parseAddress(address.trim(), options.tls !== undefined));
    const surroundings: Surroundings = {
      nearCache,
      probedGroup: () => this.#lastGroup,
      onSuspect: () => this.#endpoints.forEach((endpoint) => endpoint.suspect()),
      onOwners: (names) => void this.#placement.setOwners(names),
    };
    const onResolved = () => (this.#endpoints = this.#addresses.flatMap((address) => address.endpoints));
    this.#addresses = urls.map((url) => {
      const newEndpoint = (ip: string) => new Endpoint({ url, ip }, transport, surroundings);
      return new Address(url, { newEndpoint, onResolved }, timeouts.nodeTimeoutMs);
    });
  }

  /** Whether no node has answered the last request. */
  get isDown(): boolean {
    return this.#isDown;
  }

  /** Throws the node's Failure, or a CacheError with the code `unavailable` if no node answers. */
  async send<T>(request: Request<T>, { group, key, deadline = Infinity }: Route): Promise<T> {
    this.#lastGroup = group;
    const tried: Endpoint[] = [];
    let failure: string | undefined;
    for (let now = performance.now(); tried.length < MAX_ATTEMPTS && now < deadline; now = performance.now()) {
      const lookups = this.#refresh(now);
      if (lookups !== undefined) {
        await lookups;
        now = performance.now();
      }
      const endpoint = this.#choose(key, tried);
      if (endpoint === undefined) {
        break;
      }
      tried.push(endpoint);
      try {
        const response = await request(endpoint.connection, Math.max(1, Math.ceil(deadline - now)));
        this.#noteAnswer();
        return response;
      } catch (error) {
        if (error instanceof Failure && !error.isOfNode) {
          this.#noteAnswer();
          throw error;
        }
        failure = `${endpoint.name}: ${messageOf(error)}`;
      }
      endpoint.avoid();
    }
    this.#isDown = true;
    throw new CacheError("unavailable", failure ?? this.#whyNoAttempt());
  }

  /** Releases the leases, and closes the connections once their calls have ended. Later calls open new ones. */
  async disconnect(): Promise<void> {
    await Promise.all(this.#endpoints.map((endpoint) => endpoint.disconnect()));
  }

  /** Waits for the probes of hung nodes that are under way, and returns whether one of those nodes is back. */
  async waitForProbes(): Promise<boolean> {
    const hung = this.#endpoints.filter((endpoint) => endpoint.isHung);
    await Promise.all(hung.map((endpoint) => endpoint.probing));
    return hung.some((endpoint) => !endpoint.isHung);
  }

  #noteAnswer(): void {
    if (this.#isDown) {
      this.#isDown = false;
      this.onRecovery();
    }
  }

  /** Starts the lookups that are due, and returns what a request should wait for. */
  #refresh(now: number): Promise<unknown> | undefined {
    if (!this.#endpoints.some((endpoint) => endpoint.isHealthy)) {
      return this.#waitForLookups(this.#addresses.map((address) => address.refresh(true, now)));
    }
    let lookups: Promise<unknown> | undefined;
    for (const address of this.#addresses) {
      const lookup = address.refresh(false, now);
      if (lookup !== undefined) {
        lookups = Promise.all([lookups, lookup]);
      }
    }
    return lookups;
  }

  /** Without a connection to the owner, calls go to all nodes in turn, which also finds a node that is back. */
  #choose(key: string | undefined, tried: Endpoint[]): Endpoint | undefined {
    const ownerName = key === undefined || this.#endpoints.length < 2 ? undefined : this.#placement.ownerOf(key);
    let owner;
    for (const endpoint of this.#endpoints) {
      if (endpoint.isHung) {
        endpoint.probe();
      } else if (ownerName && endpoint.node === ownerName && endpoint.isHealthy && !tried.includes(endpoint)) {
        owner ??= endpoint;
      }
    }
    return owner ?? this.#nextInTurn(tried);
  }

  #nextInTurn(tried: Endpoint[]): Endpoint | undefined {
    const usable = this.#endpoints.filter((endpoint) => !endpoint.isHung);
    const untried = usable.filter((endpoint) => !tried.includes(endpoint));
    const healthy = untried.filter((endpoint) => endpoint.isHealthy);
    const best = [healthy, untried, usable].find((endpoints) => endpoints.length > 0);
    return best?.[this.#turn++ % best.length];
  }

  /** Waits until one lookup has found a healthy node, or all have ended. */
  async #waitForLookups(lookups: (Promise<void> | undefined)[]): Promise<void> {
    await new Promise<void>((resolve) => {
      const checks = lookups.map(async (lookup) => {
        await lookup;
        if (this.#endpoints.some((endpoint) => endpoint.isHealthy)) {
          resolve();
        }
      });
      void Promise.all(checks).then(() => resolve());
    });
  }

  #whyNoAttempt(): string {
    if (this.#endpoints.length === 0) {
      return this.#addresses.map((address) => address.failure).join("; ");
    }
    return "no node has answered in time";
  }
}
