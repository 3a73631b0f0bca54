// One gRPC stream: sends the requests of a tick together, and passes the answers to their calls.

import { type ClientHttp2Stream, constants, type IncomingHttpHeaders } from "node:http2";

import { messageOf } from "./errors.js";
import { Failure, failureIn, transportFailure } from "./failure.js";
import { frame, FrameReader } from "./framing.js";
import type { Method } from "./messages.js";
import { type Wait, Waiters } from "./waiters.js";

/** By default, nginx cuts a stream after 1 MiB. So it is replaced well before. */
const MAX_SENT_BYTES = 512 << 10;

/** What a connection needs from its streams. */
export interface OpenStream {
  readonly hasCalls: boolean;
  retire(): void;
  fail(failure: Failure): void;
}

/** What a stream needs from its connection. */
export interface Channel {
  readonly lacksHttp2: boolean;
  open(path: string, owner: OpenStream, timeoutMs?: number): ClientHttp2Stream;
  onCall(): void;
  onData(): void;
}

export abstract class GrpcStream<Request, Response, A> implements OpenStream {
  readonly #channel: Channel;
  readonly #method: Method<Request, Response>;
  readonly #stream: ClientHttp2Stream;
  readonly #frames = new FrameReader();
  readonly #waiters = new Waiters<A>(() => this.#timeOut());
  #unsent: Request[] = [];
  #sentBytes = 0;
  #isRetired = false;
  #failure: Failure | undefined;

  constructor(channel: Channel, method: Method<Request, Response>, timeoutMs?: number) {
    this.#channel = channel;
    this.#method = method;
    this.#stream = channel
      .open(method.path, this, timeoutMs)
      .on("response", (headers) => this.#checkStatus(headers))
      .on("trailers", (trailers) => this.#checkStatus(trailers))
      .on("data", (chunk: Buffer) => this.#read(chunk))
      .on("error", (error) => this.fail(transportFailure(error, channel.lacksHttp2)))
      // Without an end from this side, the stream would stay half open.
      .on("end", () => this.#stream.close())
      .on("close", () => this.fail(transportFailure(undefined, channel.lacksHttp2)));
  }

  get takesCalls(): boolean {
    return !this.#isRetired;
  }

  get hasCalls(): boolean {
    return this.#waiters.size > 0;
  }

  /** Ends the stream once its work is done. */
  retire(): void {
    this.#refuseCalls();
    this.endIfDone();
  }

  fail(failure: Failure): void {
    this.#refuseCalls();
    this.#failure ??= failure;
    this.#waiters.failAll(this.#failure);
    this.#stream.close(constants.NGHTTP2_CANCEL);
  }

  protected abstract receive(response: Response): void;

  /** Called once, when it stops taking calls. */
  protected onRetired(): void {}

  protected get isDone(): boolean {
    return this.#waiters.size === 0;
  }

  protected get hasFailed(): boolean {
    return this.#failure !== undefined;
  }

  /** The last request that is still to be sent, to which more can be added. */
  protected get unsent(): Request | undefined {
    return this.#unsent.at(-1);
  }

  protected send(request: Request): void {
    if (this.#unsent.push(request) === 1) {
      void Promise.resolve().then(() => this.#flush());
    }
  }

  protected wait(id: number, wait: Wait): Promise<A> {
    this.#channel.onCall();
    return this.#failure === undefined ? this.#waiters.add(id, wait) : Promise.reject(this.#failure);
  }

  /** Returns whether a call was waiting. */
  protected settle(id: number, answer: A | Failure): boolean {
    return this.#waiters.settle(id, answer);
  }

  /** Ends this side of the stream, after the requests so far. */
  protected end(): void {
    this.#flush();
    this.#stream.end();
  }

  protected endIfDone(): void {
    if (this.#isRetired && this.isDone && this.#unsent.length === 0) {
      this.#stream.end();
    }
  }

  #refuseCalls(): void {
    if (!this.#isRetired) {
      this.#isRetired = true;
      this.onRetired();
    }
  }

  #flush(): void {
    const requests = this.#unsent;
    this.#unsent = [];
    if (requests.length === 0 || !this.#stream.writable) {
      return;
    }
    const bytes = frame(requests.map((request) => this.#method.request.encode(request).finish(true)));
    this.#stream.write(bytes);
    this.#sentBytes += bytes.length;
    if (this.#sentBytes > MAX_SENT_BYTES) {
      this.#refuseCalls();
    }
    this.endIfDone();
  }

  #read(chunk: Buffer): void {
    if (this.#failure !== undefined) {
      return;
    }
    this.#channel.onData();
    try {
      for (const message of this.#frames.read(chunk)) {
        this.receive(this.#method.response.decode(message));
      }
    } catch (error) {
      this.fail(new Failure(`its response is invalid: ${messageOf(error)}`));
    }
    this.endIfDone();
  }

  #checkStatus(headers: IncomingHttpHeaders): void {
    const failure = failureIn(headers);
    if (failure !== undefined) {
      this.#channel.onData();
      // Trailers can overtake data that has not been read yet.
      while (this.#stream.read() !== null);
      this.fail(failure);
    }
  }

  /** Behind a proxy, this stream may lead to a hung node while the others are answered. So it is replaced. */
  #timeOut(): void {
    this.retire();
    if (this.isDone) {
      this.fail(new Failure("timed out"));
    }
  }
}
