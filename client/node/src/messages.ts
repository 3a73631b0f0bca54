// The protobuf messages, with the fields that this client uses. proto/proto/groupcache/v1 describes them.

import protobuf from "protobufjs/light.js";

import { DESCRIPTORS } from "./descriptors.js";
import type { Entry } from "./format.js";

/** A 64-bit integer that was received. One that is sent can also be a number. */
export interface Long {
  toNumber(): number;
}

export interface FailureMessage {
  code: number;
  message: string;
  reason: string;
}

export interface GetResponse {
  value: Uint8Array;
  notFound: object | null;
  notCached: object | null;
  /** An own property only if the value expires. */
  ttlRemainingMs: Long;
  ageMs: Long;
  contentType: string;
  isPrivate: boolean;
}

export function entryOf(response: GetResponse | null | undefined): Entry | undefined {
  const hasValue = response && !response.notFound && !response.notCached;
  return hasValue ? { contentType: response.contentType, body: response.value } : undefined;
}

/** Infinity if the value does not expire. */
export function remainingMsOf(response: GetResponse): number {
  return Object.hasOwn(response, "ttlRemainingMs") ? response.ttlRemainingMs.toNumber() : Infinity;
}

export interface NodeTime {
  process: Long;
  milliseconds: Long;
}

export interface Owners {
  node: string;
  owners: string[];
  time: NodeTime | null;
}

export interface SessionCalls {
  group: string;
  calls: { id: number; deadlineMs?: number; key?: Uint8Array; keys?: object }[];
  hasGetter: boolean;
  borrow: boolean;
  finishesGetter: boolean;
  uncounted: boolean;
  depth: number;
}

export interface GetterResult {
  attemptId: number;
  value?: Uint8Array;
  part?: Uint8Array;
  announcedBytes?: number;
  failure?: { code: number; message: string };
  declined?: object;
  ttlMs?: number;
  contentType?: string;
  tags?: readonly string[];
}

export interface NearHits {
  group: string;
  hits: number;
  keys: Uint8Array[];
}

export interface LeaseRequest {
  heartbeat?: boolean;
  acknowledged?: Long;
  release?: boolean;
  resumable?: boolean;
  resume?: { leaseId: Uint8Array; attempt: number };
  nearHits?: NearHits[];
}

export interface Invalidation {
  sequence: Long;
  group: string;
  keys: Uint8Array[];
  tags: string[];
  prefixes: Uint8Array[];
  wholeGroup: boolean;
  recallBelow: Long;
}

export interface Renewal {
  leaseMs: number;
  nextHeartbeatMs: number;
}

export interface Loan {
  callId: Long;
  sequence: Long;
  ttlMs: Long;
  tags: string[];
}

export interface LeaseResponse {
  invalidations: Invalidation[];
  renewal: Renewal | null;
  loans: Loan[];
  leaseId: Uint8Array;
}

export interface SessionRequest {
  groups: SessionCalls[];
  canceled: number[];
  results: GetterResult[];
  lease?: LeaseRequest;
}

export interface GetterRequest {
  callId: Long;
  /** A call has one key, so this has one attempt. */
  attempts: [{ id: Long; maxViewAgeMs: Long }];
  timeoutMs: Long;
  announceAboveBytes: number;
}

export interface Answer {
  id: Long;
  get: GetResponse | null;
  failure: FailureMessage | null;
}

export interface SessionResponse {
  owners: Owners | null;
  /** `part` is an own property only if it is set. */
  answers: (Answer & { part: Uint8Array })[];
  closing: boolean;
  loads: GetterRequest[];
  canceledAttempts: Long[];
  readyAttempts: Long[];
  lease: LeaseResponse | null;
}

export interface Attempt {
  expiries: { process: Long; milliseconds: number }[];
  mayHaveApplied: boolean;
}

export interface RemoveRequest {
  group: string;
  key: Uint8Array;
  sourceVersion: number | undefined;
  attempt: Attempt;
}

export const AttemptOutcome = { APPLIED: 1, EXPIRED: 2, UNKNOWN: 3 };

export interface RemoveResponse {
  attempt: { outcome: number; time: NodeTime | null } | null;
}

export interface RemoveMatchingRequest {
  group: string;
  tags?: readonly string[];
  prefixes?: Uint8Array[];
}

export interface StreamRequest {
  id: number;
  deadlineMs: number;
  get?: { group: string; key: Uint8Array; onlyIfCached: true; uncounted: boolean };
  remove?: RemoveRequest;
}

export interface StreamResponse extends Answer {
  remove: RemoveResponse | null;
}

export interface MessageType<T> {
  encode(message: T): { finish(withoutCopy?: boolean): Uint8Array };
  decode(bytes: Uint8Array): T;
}

export interface Method<Request, Response> {
  path: string;
  request: MessageType<Request>;
  response: MessageType<Response>;
}

const root = protobuf.Root.fromJSON(DESCRIPTORS);

function typeOf<T>(name: string): MessageType<T> {
  return root.lookupType(name) as unknown as MessageType<T>;
}

function methodOf<Request, Response>(service: string, name: string): Method<Request, Response> {
  return {
    path: `/groupcache.v1.${service}/${name}`,
    request: typeOf(`groupcache.v1.${name}Request`),
    response: typeOf(`groupcache.v1.${name}Response`),
  };
}

export const SESSION = methodOf<SessionRequest, SessionResponse>("SessionService", "Session");
export const STREAM = methodOf<StreamRequest, StreamResponse>("CacheService", "Stream");
export const REMOVE = methodOf<RemoveRequest, RemoveResponse>("CacheService", "Remove");
export const REMOVE_MATCHING = methodOf<RemoveMatchingRequest, object>("CacheService", "RemoveMatching");

export const STATUS = typeOf<{ details: { typeUrl: string; value: Uint8Array }[] }>("google.rpc.Status");
export const ERROR_INFO = typeOf<{ reason: string }>("google.rpc.ErrorInfo");
