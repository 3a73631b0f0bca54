// Takes the streams of a proxy apart into single requests, and puts their responses together again.

import type { ClientHttp2Stream, IncomingHttpHeaders, ServerHttp2Stream } from "node:http2";

import { failureIn } from "../dist/esm/failure.js";
import { frame, FrameReader } from "../dist/esm/framing.js";
import * as wire from "../dist/esm/messages.js";

export interface Request {
  kind: "get" | "getIfCached" | "probe" | "result" | "remove" | "removeMatching";
  /** Or the tags or prefixes. */
  key: string;
  result?: wire.GetterResult;
  remove?: wire.RemoveRequest;
  /** Sends it to the node, and returns the first response. */
  send(): Promise<Response>;
}

export interface Response {
  get?: wire.GetResponse | null;
  load?: wire.GetterRequest;
  remove?: wire.RemoveResponse | null;
  failure?: wire.FailureMessage | null;
}

interface Hooks {
  /** Opens the stream to the node. */
  open(): ClientHttp2Stream;
  handle(request: Request): Promise<Response>;
}

export function relay(client: ServerHttp2Stream, path: string, hooks: Hooks): void {
  if (path === wire.SESSION.path) {
    relaySession(new Link(client, wire.SESSION, hooks));
  } else if (path === wire.STREAM.path) {
    relayCalls(new Link(client, wire.STREAM, hooks));
  } else if (path === wire.REMOVE.path) {
    relayUnary(new Link(client, wire.REMOVE, hooks), (remove) => ({ kind: "remove", key: text(remove.key), remove }));
  } else {
    relayUnary(new Link(client, wire.REMOVE_MATCHING, hooks), ({ tags = [], prefixes = [] }) => ({
      kind: "removeMatching",
      key: [...tags, ...prefixes.map(text)].join(),
    }));
  }
}

/** A client's stream, and that to the node. The latter is opened when it is needed, so a proxy can seem to hang. */
class Link<In, Out> {
  onRequest: (request: In) => void = () => {};
  onResponse: (response: Out) => void = () => {};
  onEnd = (status: IncomingHttpHeaders) => this.finish(status);
  readonly handle: Hooks["handle"];
  readonly #client: ServerHttp2Stream;
  readonly #method: wire.Method<In, Out>;
  readonly #open: Hooks["open"];
  #node: ClientHttp2Stream | undefined;

  constructor(client: ServerHttp2Stream, method: wire.Method<In, Out>, { open, handle }: Hooks) {
    this.#client = client;
    this.#method = method;
    this.#open = open;
    this.handle = handle;
    read(client, method.request, (request) => this.onRequest(request));
  }

  send(request: Partial<In>, isLast = false): void {
    if (this.#node === undefined) {
      let status: IncomingHttpHeaders = {};
      this.#node = this.#open().on("end", () => this.onEnd(status));
      this.#node.on("response", (headers) => (status = headers)).on("trailers", (trailers) => (status = trailers));
      read(this.#node, this.#method.response, (response) => this.onResponse(response));
    }
    this.#node.write(frame([this.#method.request.encode(request as In).finish()]));
    if (isLast) {
      this.#node.end();
    }
  }

  respond(response: object): void {
    if (this.#begin()) {
      this.#client.write(frame([this.#method.response.encode(response as Out).finish()]));
    }
  }

  finish(status: IncomingHttpHeaders): void {
    const trailers = Object.fromEntries(Object.entries(status).filter(([name]) => name.startsWith("grpc-")));
    if (this.#begin()) {
      this.#client.on("wantTrailers", () => this.#client.sendTrailers(trailers)).end();
    }
  }

  /** Returns whether the client still listens. */
  #begin(): boolean {
    const isOpen = this.#client.writable && !this.#client.closed && !this.#client.destroyed;
    if (isOpen && !this.#client.headersSent) {
      this.#client.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
    }
    return isOpen;
  }
}

function read<T>(stream: NodeJS.ReadableStream, type: wire.MessageType<T>, receive: (message: T) => void): void {
  const frames = new FrameReader();
  stream.on("data", (chunk: Buffer) => frames.read(chunk).forEach((bytes) => receive(type.decode(bytes))));
}

function text(bytes: Uint8Array | undefined): string {
  return Buffer.from(bytes ?? []).toString();
}

function relaySession(link: Link<wire.SessionRequest, wire.SessionResponse>): void {
  const firstResponses = new Map<number, (response: Response) => void>();
  /** What the node says later about a call must not overtake its first response. */
  const calls = new Map<number, Promise<void>>();
  const attempts = new Map<number, { callId: number; key: string }>();
  const keys = new Map<number, string>();

  function pass(id: number, response: Response, message: object): void {
    const resolve = firstResponses.get(id);
    firstResponses.delete(id);
    return resolve ? resolve(response) : follow(id, message);
  }
  function follow(id: number | undefined, message: object): void {
    void calls.get(id ?? 0)?.then(() => link.respond(message));
  }

  link.onRequest = ({ groups, canceled, results }) => {
    for (const result of results) {
      const request: Request = {
        kind: "result",
        key: attempts.get(Number(result.attemptId))?.key ?? "",
        result,
        async send() {
          link.send({ results: [this.result ?? result] });
          return {};
        },
      };
      void link.handle(request);
    }
    if (canceled.length > 0) {
      link.send({ canceled });
    }
    for (const group of groups) {
      for (const call of group.calls) {
        const id = Number(call.id);
        keys.set(id, text(call.key));
        const send = () =>
          new Promise<Response>((resolve) => {
            firstResponses.set(id, resolve);
            link.send({ groups: [{ ...group, calls: [call] }] });
          });
        const handled = link.handle({ kind: call.keys ? "probe" : "get", key: text(call.key), send });
        calls.set(
          id,
          handled.then(({ load, ...answer }) =>
            link.respond(load ? { loads: [load] } : { answers: [{ id, ...answer }] }),
          ),
        );
      }
    }
  };
  link.onResponse = ({ owners, closing, loads, canceledAttempts, readyAttempts, answers }) => {
    if (owners || closing) {
      link.respond({ owners, closing });
    }
    for (const load of loads) {
      const callId = Number(load.callId);
      attempts.set(Number(load.attempts[0].id), { callId, key: keys.get(callId) ?? "" });
      pass(callId, { load }, { loads: [load] });
    }
    canceledAttempts.forEach((id) => follow(attempts.get(Number(id))?.callId, { canceledAttempts: [id] }));
    readyAttempts.forEach((id) => link.respond({ readyAttempts: [id] }));
    for (const answer of answers) {
      if (Object.hasOwn(answer, "part")) {
        link.respond({ answers: [answer] });
      } else {
        pass(Number(answer.id), { get: answer.get, failure: answer.failure }, { answers: [answer] });
      }
    }
  };
}

function relayCalls(link: Link<wire.StreamRequest, wire.StreamResponse>): void {
  const responses = new Map<number, (response: Response) => void>();
  link.onRequest = async (call) => {
    const { id, get, remove } = call;
    const send = () =>
      new Promise<Response>((resolve) => {
        responses.set(Number(id), resolve);
        link.send(call);
      });
    const key = text((get ?? remove)?.key);
    link.respond({ ...(await link.handle({ kind: get ? "getIfCached" : "remove", key, remove, send })), id });
  };
  link.onResponse = (response) => responses.get(Number(response.id))?.(response);
}

function relayUnary<In, Out>(link: Link<In, Out>, describe: (request: In) => Omit<Request, "send">): void {
  link.onRequest = async (request) => {
    const send = () =>
      new Promise<Response>((resolve) => {
        link.onResponse = (response) => resolve({ remove: response as wire.RemoveResponse });
        link.onEnd = (status) => failureIn(status) && link.finish(status);
        link.send(request, true);
      });
    const { remove, failure } = await link.handle({ ...describe(request), send });
    if (!failure) {
      link.respond(remove ?? {});
      return link.finish({ "grpc-status": "0" });
    }
    const info = {
      typeUrl: "type.googleapis.com/google.rpc.ErrorInfo",
      value: wire.ERROR_INFO.encode(failure).finish(),
    };
    link.finish({
      "grpc-status": String(failure.code),
      "grpc-message": failure.message,
      "grpc-status-details-bin": Buffer.from(wire.STATUS.encode({ details: [info] }).finish()).toString("base64"),
    });
  };
}
