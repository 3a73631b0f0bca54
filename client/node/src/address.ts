// One of the client's addresses, and the nodes that its host name stands for.

import dns from "node:dns/promises";
import { performance } from "node:perf_hooks";
import { clearTimeout, setTimeout } from "node:timers";

import type { Endpoint } from "./endpoint.js";
import { messageOf } from "./errors.js";

const RESOLVE_MS = 5000;
/** Limits the lookups while no node is healthy. */
const RESOLVE_AFTER_FAILURE_MS = 500;
/** Addresses of this age may all be from before a rollout, so a request waits briefly for new ones. */
const OUTDATED_MS = 2 * RESOLVE_MS;
const OUTDATED_WAIT_MS = 250;

export function parseAddress(address: string, hasTls: boolean): URL {
  const name = address.replace(/^dns:\/\/\//, "");
  const text = name.includes("://") ? name : `${hasTls ? "https" : "http"}://${name}`;
  if (!/^https?:\/\/[^/@?#]+:\d+\/?$/.test(text) || !URL.canParse(text)) {
    throw new TypeError("each address must be HOST:PORT, optionally after http://, https:// or dns:///");
  }
  const url = new URL(text);
  if (hasTls && url.protocol === "http:") {
    throw new TypeError(`the option tls contradicts the address ${address}`);
  }
  return url;
}

/** What an address needs from its cluster. */
export interface Nodes {
  newEndpoint(ip: string): Endpoint;
  onResolved(): void;
}

export class Address {
  readonly #url: URL;
  readonly #nodes: Nodes;
  readonly #timeoutMs: number;
  #endpoints: readonly Endpoint[] = [];
  #lookup: Promise<void> | undefined;
  #briefLookup: Promise<void> | undefined;
  #isResolving = false;
  #resolvedAt = -Infinity;
  /** Why there are no endpoints. */
  failure: string;

  constructor(url: URL, nodes: Nodes, timeoutMs: number) {
    this.#url = url;
    this.#nodes = nodes;
    this.#timeoutMs = timeoutMs;
    this.failure = `no answer from DNS for ${url.hostname}`;
  }

  get endpoints(): readonly Endpoint[] {
    return this.#endpoints;
  }

  /** Starts a lookup if one is due. Returns what a request should wait for, which never takes over the node timeout. */
  refresh(hasFailed: boolean, now: number): Promise<void> | undefined {
    const age = now - this.#resolvedAt;
    if (!this.#isResolving && age >= (hasFailed ? RESOLVE_AFTER_FAILURE_MS : RESOLVE_MS)) {
      const resolved = this.#resolve();
      this.#lookup = atMost(this.#timeoutMs, resolved);
      this.#briefLookup = atMost(Math.min(OUTDATED_WAIT_MS, this.#timeoutMs), resolved);
    }
    if (hasFailed) {
      return this.#lookup;
    }
    return age >= OUTDATED_MS ? this.#briefLookup : undefined;
  }

  async #resolve(): Promise<void> {
    this.#isResolving = true;
    try {
      // Unlike `resolve`, `lookup` uses the search domains, which the short name of a Service needs.
      const found = await dns.lookup(this.#url.hostname.replace(/^\[|\]$/g, ""), { all: true });
      const former = this.#endpoints;
      this.#endpoints = [...new Set(found.map(({ address }) => address))].map((ip) => this.#endpointAt(ip));
      this.#nodes.onResolved();
      former
        .filter((endpoint) => !this.#endpoints.includes(endpoint))
        .forEach((endpoint) => void endpoint.disconnect());
    } catch (error) {
      // The known nodes may outlive an outage of DNS.
      this.failure = messageOf(error);
    }
    this.#isResolving = false;
    this.#resolvedAt = performance.now();
  }

  #endpointAt(ip: string): Endpoint {
    const known = this.#endpoints.find((endpoint) => endpoint.ip === ip);
    return known ?? this.#nodes.newEndpoint(ip);
  }
}

function atMost(timeoutMs: number, work: Promise<void>): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, timeoutMs);
    void work.then(() => {
      clearTimeout(timer);
      resolve();
    });
  });
}
