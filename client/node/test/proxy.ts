// An HTTP proxy in front of a node, with which a test observes, holds, changes and cuts requests.

import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type IncomingMessage, request as send } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import type { TestContext } from "node:test";

export interface Request {
  method: string;
  path: string;
  headers: IncomingHttpHeaders;
  body: Buffer;
}

export interface Response {
  status: number;
  headers: IncomingHttpHeaders;
  body: Buffer;
}

export class Proxy {
  address = "";
  connections = 0;
  readonly requests: Request[] = [];
  handle: (request: Request) => Promise<Response | "cut"> = (request) => this.forward(request);
  readonly #node: string;

  private constructor(node: string) {
    this.#node = node;
  }

  /** It stops when the test ends. */
  static async start(test: TestContext, node: string, at = { host: "127.0.0.1", port: 0 }): Promise<Proxy> {
    const proxy = new Proxy(node);
    const server = createServer(async (incoming, outgoing) => {
      const response = await proxy.#answer(incoming).catch(() => "cut" as const);
      if (response === "cut") {
        outgoing.destroy();
      } else {
        outgoing.writeHead(response.status, response.headers).end(response.body);
      }
    });
    server.keepAliveTimeout = 0;
    server.on("connection", () => proxy.connections++);
    await once(server.listen({ ...at, backlog: 1024 }), "listening");
    test.after(() => server.close().closeAllConnections());
    proxy.address = `${at.host}:${(server.address() as AddressInfo).port}`;
    return proxy;
  }

  async forward({ method, path, headers, body }: Request): Promise<Response> {
    const outgoing = send(`http://${this.#node}`, { method, path, headers }).end(body);
    const [incoming] = (await once(outgoing, "response")) as [IncomingMessage];
    return { status: incoming.statusCode ?? 0, headers: incoming.headers, body: await buffer(incoming) };
  }

  /** The Gets of keys so far. */
  gets(): Request[] {
    return this.requests.filter((request) => request.method === "GET" && request.path !== "/");
  }

  async #answer(incoming: IncomingMessage): Promise<Response | "cut"> {
    const { method = "", url = "", headers } = incoming;
    const request = { method, path: url, headers, body: await buffer(incoming) };
    this.requests.push(request);
    return this.handle(request);
  }
}

/** A node's error response. */
export function problem(status: number, type: string): Response {
  const body = JSON.stringify({ type: `https://groupcache.dev/problems/${type}`, detail: type });
  return { status, headers: {}, body: Buffer.from(body) };
}

export function never(): Promise<never> {
  return new Promise(() => {});
}
