// One of the client's addresses, and the nodes that its host name stands for.

import dns from "node:dns/promises";

import { Endpoint } from "./endpoint.js";
import { messageOf } from "./errors.js";
import type { Transport } from "./transport.js";

const RESOLVE_MS = 5000;
/** Limits the lookups while no node is healthy. */
const RESOLVE_AFTER_FAILURE_MS = 500;

export function parseAddress(address: string, hasTls: boolean): URL {
  const text = address.includes("://") ? address : `${hasTls ? "https" : "http"}://${address}`;
  if (!/^https?:\/\/[^/@?#]+:\d+\/?$/.test(text) || !URL.canParse(text)) {
    throw new TypeError("each address must be HOST:PORT, optionally after http:// or https://");
  }
  const url = new URL(text);
  if (hasTls && url.protocol === "http:") {
    throw new TypeError(`the option tls contradicts the address ${address}`);
  }
  return url;
}

export class Address {
  readonly #url: URL;
  readonly #transport: Transport;
  readonly #timeoutMs: number;
  #endpoints = new Map<string, Endpoint>();
  #lookup: Promise<void> | undefined;
  #isResolving = false;
  #resolvedAt = -Infinity;
  /** Why there are no endpoints. */
  failure: string;

  constructor(url: URL, transport: Transport, timeoutMs: number) {
    this.#url = url;
    this.#transport = transport;
    this.#timeoutMs = timeoutMs;
    this.failure = `no answer from DNS for ${url.hostname}`;
  }

  get endpoints(): Endpoint[] {
    return [...this.#endpoints.values()];
  }

  /** Starts a lookup if one is due. Returns when the last one has ended, or has taken the node timeout. */
  refresh(hasFailed: boolean): Promise<void> | undefined {
    const interval = hasFailed ? RESOLVE_AFTER_FAILURE_MS : RESOLVE_MS;
    if (!this.#isResolving && performance.now() - this.#resolvedAt >= interval) {
      this.#lookup = new Promise((resolve) => {
        const timer = setTimeout(resolve, this.#timeoutMs);
        void this.#resolve().then(() => {
          clearTimeout(timer);
          resolve();
        });
      });
    }
    return this.#lookup;
  }

  async #resolve(): Promise<void> {
    this.#isResolving = true;
    try {
      // Unlike `resolve`, `lookup` uses the search domains, which the short name of a Service needs.
      const found = await dns.lookup(this.#url.hostname.replace(/^\[|\]$/g, ""), { all: true });
      this.#endpoints = new Map(found.map(({ address }) => [address, this.#endpointAt(address)]));
    } catch (error) {
      // The known nodes may outlive an outage of DNS.
      this.failure = messageOf(error);
    }
    this.#isResolving = false;
    this.#resolvedAt = performance.now();
  }

  #endpointAt(ip: string): Endpoint {
    return this.#endpoints.get(ip) ?? new Endpoint({ url: this.#url, ip }, this.#transport, this.#timeoutMs);
  }
}
