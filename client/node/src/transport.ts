// Sends one HTTP request to one IP address, on pooled connections.

import * as http from "node:http";
import * as https from "node:https";
import { clearTimeout, setTimeout } from "node:timers";
import { createSecureContext } from "node:tls";

import { BearerToken } from "./bearer-token.js";
import type { Purpose, Request, Response } from "./messages.js";
import type { ClientOptions } from "./options.js";

/** Per node and purpose. Further requests wait for a connection, except for Gets: see get-slots.ts. */
const MAX_CONNECTIONS = 64;
/** Below the 10 s after which a node that drains closes an idle connection. */
const IDLE_MS = 5000;

/** One of the client's addresses, with one of the IP addresses of its host. */
export interface Target {
  url: URL;
  ip: string;
}

/** A request that is under way. */
export interface Exchange {
  response: Promise<Response>;
  fail(error: Error): void;
}

export class Transport {
  readonly #token: BearerToken;
  readonly #tls: https.AgentOptions = {};
  readonly #agents = new Map<string, http.Agent>();

  constructor(options: ClientOptions) {
    this.#token = new BearerToken(options);
    if (options.tls?.ca !== undefined) {
      const ca = Buffer.from(options.tls.ca);
      if (!ca.includes("-----BEGIN ")) {
        throw new TypeError("tls.ca must be the text of certificates in PEM, not the name of a file");
      }
      this.#tls.secureContext = createSecureContext({ ca });
    }
    if (options.tls?.serverName !== undefined) {
      this.#tls.servername = options.tls.serverName;
    }
  }

  send({ url, ip }: Target, request: Request): Exchange {
    const isSecure = url.protocol === "https:";
    const outgoing = (isSecure ? https : http).request({
      agent: this.#agent(isSecure, request.purpose),
      host: ip,
      port: url.port,
      method: request.method,
      path: request.path,
      // Node.js also takes the name for TLS from the host header.
      headers: Object.assign({ host: url.host }, request.headers, this.#token.headers()),
    });
    if (request.purpose === "probe" || request.purpose === "repeat") {
      outgoing.on("socket", (socket) => socket.unref());
    }
    let fail: Exchange["fail"] = () => {};
    const timer = setTimeout(() => fail(new Error("timed out")), request.timeoutMs).unref();
    const response = new Promise<Response>((resolve, reject) => {
      // A request that waits for a connection reports its destruction only when it gets one.
      fail = (error) => {
        clearTimeout(timer);
        reject(explain(error));
        outgoing.destroy();
      };
      outgoing.on("error", fail);
      outgoing.on("response", (incoming) => {
        const chunks: Buffer[] = [];
        incoming.on("data", (chunk: Buffer) => chunks.push(chunk));
        incoming.on("error", fail);
        incoming.on("end", () => {
          clearTimeout(timer);
          resolve({ status: incoming.statusCode ?? 0, headers: incoming.headers, body: Buffer.concat(chunks) });
        });
      });
    });
    outgoing.end(request.body);
    return { response, fail };
  }

  #agent(isSecure: boolean, purpose: Purpose): http.Agent {
    const id = `${isSecure} ${purpose}`;
    let agent = this.#agents.get(id);
    if (agent === undefined) {
      const maxSockets = purpose === "get" ? Infinity : MAX_CONNECTIONS;
      const options = { keepAlive: true, timeout: IDLE_MS, maxSockets, maxFreeSockets: MAX_CONNECTIONS };
      agent = isSecure ? new https.Agent({ ...options, ...this.#tls }) : new http.Agent(options);
      this.#agents.set(id, agent);
    }
    return agent;
  }
}

/** The HTTP parser reports only that it has expected something else. */
function explain(error: NodeJS.ErrnoException): Error {
  if (error.code === "HPE_INVALID_CONSTANT") {
    return new Error("it does not answer in HTTP, so it is not the cache's data port, or it requires TLS");
  }
  return error;
}
