// The stream that carries Gets, the node's requests to load their keys, and the results. See session.proto.

import { type Failure, failureOf, reasonOf } from "./failure.js";
import { type Channel, GrpcStream } from "./grpc-stream.js";
import { InFlight } from "./in-flight.js";
import type { LeaseKeeper } from "./lease-keeper.js";
import type { Borrowing } from "./lease.js";
import { LoadAttempt } from "./load-attempt.js";
import {
  entryOf,
  type GetResponse,
  type GetterRequest,
  type GetterResult,
  type LeaseRequest,
  type Loan,
  type Owners,
  SESSION,
  type SessionCalls,
  type SessionRequest,
  type SessionResponse,
} from "./messages.js";
import { Moment } from "./moment.js";
import type { Wait } from "./waiters.js";

/** With one more call or result, a message stays below the node's limit of 256 KiB. */
const FULL_MESSAGE_BYTES = 128 << 10;
/** More than the fields of a call or result take, apart from its group, key, value and tags. */
const ITEM_BYTES = 512;

export interface Get {
  group: string;
  key: string;
  keyBytes: Uint8Array;
  depth: number;
  /** True if it is no read of the application. */
  uncounted: boolean;
  /** For the node. */
  deadlineMs: number;
}

/** `null` answers a probe, or says that an attempt is ready or canceled. */
export type Reply = GetResponse | LoadAttempt | null;

/** What has arrived for a Get that is not answered yet. */
interface OpenGet extends Borrowing {
  loan: Loan | undefined;
  /** Those so far of a large value. */
  parts: Uint8Array[] | undefined;
}

export class Session extends GrpcStream<SessionRequest, SessionResponse, Reply> {
  readonly #onOwners: (owners: Owners) => void;
  readonly #resultWait: Wait;
  readonly #leases: LeaseKeeper | undefined;
  #lastGroup = "";
  #lastId = 0;
  #unsentBytes = 0;
  /** When the request was begun that is sent next. */
  #unsentSince = new Moment();
  readonly #attempts = new InFlight<number, LoadAttempt>();
  readonly #attemptsByCall = new InFlight<number, LoadAttempt>();
  readonly #gets = new InFlight<number, OpenGet>();

  constructor(
    channel: Channel,
    resultTimeoutMs: number,
    leases: LeaseKeeper | undefined,
    onOwners: (owners: Owners) => void,
  ) {
    super(channel, SESSION);
    this.#resultWait = { timeoutMs: resultTimeoutMs };
    this.#leases = leases;
    this.#onOwners = onOwners;
  }

  /** Returns the node's answer, or its request to load the key. */
  get({ group, key, keyBytes, depth, uncounted, deadlineMs }: Get, wait: Wait): Promise<Reply> {
    const id = ++this.#lastId;
    this.#lastGroup = group;
    const borrow = !uncounted && this.#leases?.borrow(this, group, key) === true;
    this.#callsOf(group, depth, uncounted, borrow, keyBytes.length).push({ id, deadlineMs, key: keyBytes });
    this.#gets.set(id, { group, key, sent: this.#unsentSince, loan: undefined, parts: undefined });
    return this.wait(id, wait);
  }

  /** A node answers a call without keys at once, after it has read all that was sent before. */
  async probe(wait = this.#resultWait, group = this.#lastGroup): Promise<void> {
    const id = ++this.#lastId;
    this.#callsOf(group, 0, false, false, 0).push({ id, keys: {} });
    try {
      await this.wait(id, wait);
    } catch (error) {
      // A refusal is an answer too.
      if (reasonOf(error) === "") {
        throw error;
      }
    }
  }

  sendResult(result: GetterResult): void {
    const tagBytes = result.tags?.reduce((sum, tag) => sum + 3 * (tag.length + 1), 0) ?? 0;
    const bytes = (result.value ?? result.part)?.length ?? 3 * (result.failure?.message.length ?? 0);
    this.#requestFor(bytes + tagBytes).results.push(result);
  }

  /** In a message of its own, which the calls that follow can share. */
  sendLease(lease: LeaseRequest): void {
    this.#startRequest().lease = lease;
  }

  /** The node or a proxy is about to close the connection. */
  releaseLease(): void {
    this.#leases?.releaseFrom(this);
  }

  /** Waits until the attempt is ready or canceled, or its call is answered. */
  nextEvent(attempt: LoadAttempt): Promise<Reply> {
    return this.wait(attempt.callId, this.#resultWait);
  }

  /** Also cancels the attempt's call, unless that is answered. */
  forget(attempt: LoadAttempt): void {
    if (this.#attempts.delete(attempt.id)) {
      this.#attemptsByCall.delete(attempt.callId);
      this.#gets.delete(attempt.callId);
      this.settle(attempt.callId, null);
      if (attempt.answer === undefined) {
        this.#requestFor(0).canceled.push(attempt.callId);
      }
      this.endIfDone();
    }
  }

  /** Whether the node may still take the attempt's result. */
  isOpen(attempt: LoadAttempt): boolean {
    return !this.hasFailed && this.#attempts.get(attempt.id) !== undefined;
  }

  protected override get isDone(): boolean {
    return super.isDone && this.#attempts.size === 0;
  }

  protected override onRetired(): void {
    this.#leases?.leave(this);
  }

  protected receive(response: SessionResponse): void {
    if (response.lease) {
      this.#leases?.handle(this, response.lease);
      for (const loan of response.lease.loans) {
        const get = this.#gets.get(loan.callId.toNumber());
        if (get !== undefined) {
          get.loan = loan;
        }
      }
    }
    if (response.owners) {
      this.#onOwners(response.owners);
    }
    for (const request of response.loads) {
      this.#startAttempt(request);
    }
    for (const id of response.readyAttempts) {
      const attempt = this.#attempts.get(id.toNumber());
      if (attempt !== undefined) {
        attempt.isReady = true;
        this.settle(attempt.callId, null);
      }
    }
    for (const answer of response.answers) {
      const id = answer.id.toNumber();
      const get = this.#gets.get(id);
      if (!Object.hasOwn(answer, "part")) {
        this.#answer(id, get, answer.failure ? failureOf(answer.failure) : answer.get);
      } else if (get !== undefined) {
        (get.parts ??= []).push(answer.part);
      }
    }
    // After the answers, because this cancels the calls that have none.
    for (const id of response.canceledAttempts) {
      const attempt = this.#attempts.get(id.toNumber());
      if (attempt !== undefined) {
        this.forget(attempt);
      }
    }
    if (response.closing) {
      this.releaseLease();
      this.retire();
    }
  }

  #startAttempt(request: GetterRequest): void {
    const attempt = new LoadAttempt(this, request);
    const earlier = this.#attemptsByCall.get(attempt.callId);
    if (earlier === undefined && this.settle(attempt.callId, attempt)) {
      this.#attempts.set(attempt.id, attempt);
      this.#attemptsByCall.set(attempt.callId, attempt);
    } else {
      // The call has timed out, or its first owner has failed. A function that has begun may be too old for this one.
      this.sendResult({ attemptId: attempt.id, declined: {} });
      earlier?.end();
    }
  }

  #answer(id: number, get: OpenGet | undefined, answer: GetResponse | Failure | null): void {
    this.#gets.delete(id);
    if (get !== undefined && answer !== null && "value" in answer) {
      if (get.parts !== undefined) {
        answer.value = Buffer.concat([...get.parts, answer.value]);
      }
      if (get.loan !== undefined && entryOf(answer) !== undefined) {
        this.#leases?.store(this, get, answer, get.loan);
      }
    }
    const attempt = this.#attemptsByCall.get(id);
    if (attempt !== undefined && answer !== null) {
      attempt.answer = answer;
    }
    this.settle(id, answer);
  }

  #callsOf(group: string, depth: number, uncounted: boolean, borrow: boolean, keyBytes: number): SessionCalls["calls"] {
    const { groups } = this.#requestFor(3 * group.length + keyBytes);
    let last = groups.at(-1);
    if (last?.group !== group || last.depth !== depth || last.uncounted !== uncounted || last.borrow !== borrow) {
      last = { group, calls: [], hasGetter: true, borrow, finishesGetter: true, uncounted, depth };
      groups.push(last);
    }
    return last.calls;
  }

  #requestFor(bytes: number): SessionRequest {
    let request = this.unsent;
    if (request === undefined || this.#unsentBytes >= FULL_MESSAGE_BYTES) {
      request = this.#startRequest();
    }
    this.#unsentBytes += ITEM_BYTES + bytes;
    return request;
  }

  #startRequest(): SessionRequest {
    const request = { groups: [], canceled: [], results: [], lease: undefined };
    this.send(request);
    this.#unsentBytes = 0;
    this.#unsentSince = new Moment();
    return request;
  }
}
