// A gRPC proxy in front of a node, with which a test observes, holds, changes and cuts single calls and results.

import { once } from "node:events";
import {
  connect,
  constants,
  createServer,
  type Http2Session,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from "node:http2";
import type { AddressInfo } from "node:net";
import type { TestContext } from "node:test";

import { CODES } from "../dist/esm/failure.js";
import { relay, type Request, type Response } from "./relays.js";

export type { Request, Response };

export class Proxy {
  address = "";
  connections = 0;
  readonly requests: Request[] = [];
  /** Those of each stream. */
  readonly headers: IncomingHttpHeaders[] = [];
  /** "cut" resets the request's stream. A result has no response. */
  handle: (request: Request) => Promise<Response | "cut"> = (request) => this.forward(request);
  /** Whether the node's side of a stream outlasts the client's. */
  hidesCuts = false;
  /** As in nginx, a stream is cut when its client has sent this many bytes. */
  maxStreamBytes = Infinity;
  readonly #node: string;
  readonly #sessions = new Set<Http2Session>();

  private constructor(node: string) {
    this.#node = node;
  }

  /** It stops when the test ends. */
  static async start(test: TestContext, node: string, at = { host: "127.0.0.1", port: 0 }): Promise<Proxy> {
    const proxy = new Proxy(node);
    const server = createServer();
    server.on("session", (session) => {
      proxy.connections++;
      proxy.#sessions.add(session);
    });
    server.on("stream", (stream, headers) => proxy.#serve(stream, headers));
    await once(server.listen(at), "listening");
    test.after(() => {
      server.close();
      proxy.#sessions.forEach((session) => session.destroy());
    });
    proxy.address = `${at.host}:${(server.address() as AddressInfo).port}`;
    return proxy;
  }

  forward(request: Request): Promise<Response> {
    return request.send();
  }

  /** The Gets of keys so far. */
  gets(): Request[] {
    return this.requests.filter(({ kind }) => kind === "get" || kind === "getIfCached");
  }

  /** Those of the results so far. */
  ttls(): (number | undefined)[] {
    return this.requestsOf("result").map(({ result }) =>
      "ttlMs" in { ...result } ? Number(result?.ttlMs) : undefined,
    );
  }

  requestsOf(kind: Request["kind"]): Request[] {
    return this.requests.filter((request) => request.kind === kind);
  }

  #serve(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    this.headers.push(headers);
    const cut = () => stream.close(constants.NGHTTP2_INTERNAL_ERROR);
    let bytes = 0;
    stream.on("error", () => {});
    stream.on("data", (chunk: Buffer) => (bytes += chunk.length) > this.maxStreamBytes && cut());
    relay(stream, String(headers[":path"]), {
      open: () => {
        const session = connect(`http://${this.#node}`).on("error", () => {});
        this.#sessions.add(session);
        stream.on("close", () => this.hidesCuts || session.destroy());
        return session.request(headers).on("error", cut);
      },
      handle: async (request) => {
        this.requests.push(request);
        const response = await this.handle(request).catch(() => "cut" as const);
        if (response === "cut") {
          cut();
          return never();
        }
        return response;
      },
    });
  }
}

/** A node's failure. */
export function failure(code: string, reason: string): Response {
  return { failure: { code: CODES.indexOf(code), reason, message: reason } };
}

/** Changes the fields of a Get's response, if it is one. */
export function withFields(response: Response, fields: object): Response {
  return response.get ? { ...response, get: { ...response.get, ...fields } } : response;
}

/** That of a repeat, or of the first step of a set. */
export function hasSourceVersion({ remove }: Request): boolean {
  return "sourceVersion" in { ...remove };
}

export function isRemoval({ kind }: Request): boolean {
  return kind === "remove" || kind === "removeMatching";
}

export function never(): Promise<never> {
  return new Promise(() => {});
}
