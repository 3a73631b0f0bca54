// One HTTP/2 connection to a node, with its streams.

import { type ClientHttp2Session, type ClientHttp2Stream, constants } from "node:http2";

import { CallStream, UnaryCall } from "./calls.js";
import type { Failure } from "./failure.js";
import type { Channel, OpenStream } from "./grpc-stream.js";
import type { LeaseKeeper } from "./lease-keeper.js";
import type { Method, Owners } from "./messages.js";
import { NodeClock } from "./node-clock.js";
import { Session } from "./session.js";
import type { Target, Transport } from "./transport.js";
import type { Wait } from "./waiters.js";

/** An idle connection is closed before a proxy or a NAT forgets it. */
const IDLE_MS = 30_000;

export interface ConnectionEvents {
  onCall(): void;
  onData(): void;
  onOwners(owners: Owners): void;
  onClose(connection: Connection): void;
}

export class Connection implements Channel {
  readonly clock = new NodeClock();
  readonly #target: Target;
  readonly #transport: Transport;
  readonly #events: ConnectionEvents;
  readonly #leases: LeaseKeeper | undefined;
  readonly #http2: ClientHttp2Session;
  /** A stream keeps the token with which it began, so a new token takes a new connection. */
  readonly #authorization: string | undefined;
  readonly #streams = new Set<OpenStream>();
  #session: Session | undefined;
  #lookups: CallStream | undefined;
  #removals: CallStream | undefined;
  #isRetired = false;
  #hasConnected = false;
  #hasSettings = false;

  constructor(target: Target, transport: Transport, events: ConnectionEvents, leases: LeaseKeeper | undefined) {
    this.#target = target;
    this.#transport = transport;
    this.#events = events;
    this.#leases = leases;
    this.#authorization = transport.token.authorization();
    this.#http2 = transport
      .connect(target)
      .on("connect", () => (this.#hasConnected = true))
      .on("remoteSettings", () => (this.#hasSettings = true))
      // Its streams get the error too.
      .on("error", () => {})
      .on("goaway", () => {
        this.#session?.releaseLease();
        this.retire();
      })
      .on("close", () => events.onClose(this));
    this.#http2.setTimeout(IDLE_MS, () => this.retire());
    // Its first message has the node's name and time, which the other calls need too.
    this.#session = this.#newSession();
  }

  get takesCalls(): boolean {
    const isOpen = !this.#isRetired && !this.#http2.closed && !this.#http2.destroyed;
    return isOpen && this.#authorization === this.#transport.token.authorization();
  }

  get hasConnected(): boolean {
    return this.#hasConnected;
  }

  get lacksHttp2(): boolean {
    return this.#hasConnected && !this.#hasSettings;
  }

  /** Whether it waits for the node. */
  get isWaiting(): boolean {
    return !this.#hasConnected || [...this.#streams].some((stream) => stream.hasCalls);
  }

  get session(): Session {
    return this.#session?.takesCalls ? this.#session : (this.#session = this.#newSession());
  }

  /** Not on the stream of removals: a node stops reading that while 256 of them wait for an unreachable node. */
  get lookups(): CallStream {
    return this.#lookups?.takesCalls ? this.#lookups : (this.#lookups = new CallStream(this));
  }

  get removals(): CallStream {
    return this.#removals?.takesCalls ? this.#removals : (this.#removals = new CallStream(this));
  }

  unary<Request, Response>(method: Method<Request, Response>, request: Request, wait: Wait): Promise<Response> {
    return new UnaryCall(this, method, request, wait).response;
  }

  /** Closes it once its calls and loads have ended. */
  retire(): void {
    this.#isRetired = true;
    this.#streams.forEach((stream) => stream.retire());
    this.#closeIfDone();
  }

  fail(failure: Failure): void {
    this.#streams.forEach((stream) => stream.fail(failure));
    this.#http2.destroy(undefined, constants.NGHTTP2_CANCEL);
  }

  open(path: string, owner: OpenStream, timeoutMs?: number): ClientHttp2Stream {
    const stream = this.#http2.request({
      ":method": "POST",
      ":path": path,
      ":authority": this.#target.url.host,
      "content-type": "application/grpc",
      te: "trailers",
      "grpc-timeout": timeoutMs === undefined ? undefined : `${timeoutMs}m`,
      authorization: this.#authorization,
    });
    this.#streams.add(owner);
    return stream.on("close", () => {
      this.#streams.delete(owner);
      this.#closeIfDone();
    });
  }

  onCall(): void {
    this.#events.onCall();
  }

  onData(): void {
    this.#events.onData();
  }

  #newSession(): Session {
    return new Session(this, this.#transport.timeouts.writeTimeoutMs, this.#leases, (owners) => {
      this.clock.record(owners.time);
      this.#events.onOwners(owners);
    });
  }

  #closeIfDone(): void {
    if (this.#isRetired && this.#streams.size === 0) {
      this.#http2.close();
    }
  }
}
