// The requests and responses of the HTTP API, and what an error response means.

import type { IncomingHttpHeaders } from "node:http";

import { CacheError } from "./errors.js";
import type { Entry } from "./format.js";

/**
 * Each purpose has its own connections. Otherwise Gets that wait for a load could take the connection that its result
 * needs, and so could renewals, or removals that wait for an unreachable node.
 */
export type Purpose = "get" | "result" | "renewal" | "removal" | "repeat" | "probe";

export type Collection = "keys" | "tags" | "prefixes";

export interface Request {
  purpose: Purpose;
  method: "GET" | "POST" | "DELETE";
  path: string;
  headers?: Record<string, string>;
  body?: Uint8Array;
  /** For each attempt. */
  timeoutMs: number;
}

export interface Response {
  status: number;
  headers: IncomingHttpHeaders;
  body: Buffer;
}

interface Problem {
  /** The end of the problem's type, or "" if the response is not from a node. */
  type: string;
  detail: string;
}

const PROBLEM_TYPES = "https://groupcache.dev/problems/";

/**
 * With a source version, a key-value group refuses the removal of a key, which could free another caller's lock. It
 * always refuses tags and prefixes. Version 0 also keeps the version that a later removal has stated.
 */
export const READ_THROUGH_ONLY = { "groupcache-source-version": "0" };

export function pathOf(group: string, collection: Collection, name?: string): string {
  const path = `/v1/groups/${encodeURIComponent(group)}/${collection}`;
  return name === undefined ? path : `${path}/${encodeURIComponent(name)}`;
}

export function entryOf({ status, headers, body }: Response): Entry | undefined {
  return status === 200 || status === 203 ? { contentType: headers["content-type"] ?? "", body } : undefined;
}

export function problemOf(response: Response): Problem {
  try {
    const { type, detail } = JSON.parse(response.body.toString()) as Problem;
    if (type.startsWith(PROBLEM_TYPES)) {
      return { type: type.slice(PROBLEM_TYPES.length), detail };
    }
  } catch {
    // A proxy has answered, or the response has no body.
  }
  return { type: "", detail: response.status === 431 ? "the key or the tags are too long" : "without an explanation" };
}

/** The data port explains each 404 with a problem. The node's other ports and other servers do not. */
export function isWrongPort(response: Response): boolean {
  return response.status === 404 && problemOf(response).type === "";
}

export function errorOf(response: Response): CacheError {
  if (isWrongPort(response)) {
    const message =
      "it answered 404, so it is not the cache's data port (8080 by default), or a proxy has no route to it";
    return new CacheError("unavailable", message);
  }
  const { status } = response;
  const { type, detail } = problemOf(response);
  // The application has not chosen READ_THROUGH_ONLY, so it could not follow the node's advice.
  const advice = String(detail).replace("omit the source version", "use a group with loader: Caller");
  const message = `the cache answered ${status}: ${advice}`;
  if (status >= 500 || status === 408 || status === 429) {
    return new CacheError("unavailable", message);
  }
  if (status === 401 || status === 403) {
    return new CacheError("not-allowed", message);
  }
  return new CacheError(type === "unknown-group" ? type : "invalid", message);
}
