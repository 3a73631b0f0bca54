// The errors of the cache. Invalid arguments are a TypeError instead.

import { types } from "node:util";

/**
 * - `unavailable`: no node could serve the call in time. Try again.
 * - `not-allowed`: the token is missing or invalid, or does not allow the call.
 * - `unknown-group`: the cache has no such group.
 * - `invalid`: the node rejected the request, for example because its key is too long.
 */
export type ErrorCode = "unavailable" | "not-allowed" | "unknown-group" | "invalid";

export class CacheError extends Error {
  override readonly name = "CacheError";
  readonly code: ErrorCode;

  constructor(code: ErrorCode, message: string) {
    super(message);
    this.code = code;
  }
}

export function isUnavailable(error: unknown): error is CacheError {
  return error instanceof CacheError && error.code === "unavailable";
}

export function messageOf(error: unknown): string {
  // In a test runner's sandbox, the errors of Node.js itself are no instances of its Error.
  return error instanceof Error || types.isNativeError(error) ? String(error.message) : `a thrown ${typeof error}`;
}
