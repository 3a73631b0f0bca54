// Refuses options that would be ignored, such as those of other libraries.

import type {
  CacheManagerOptions,
  CacheManagerWrapOptions,
  CallOptions,
  ClientOptions,
  TlsOptions,
  ValueOptions,
  WrapOptions,
} from "./options.js";

/** The compiler checks that each has all names of its type. */
export type OptionNames<O> = Record<keyof O, true>;

export const CLIENT_OPTIONS: OptionNames<ClientOptions> = {
  tls: true,
  token: true,
  tokenFile: true,
  fallback: true,
  bypass: true,
  mode: true,
  nearCacheBytes: true,
  repeatFailedRemovals: true,
  loadTimeoutMs: true,
  writeTimeoutMs: true,
  nodeTimeoutMs: true,
  onWarning: true,
};
export const TLS_OPTIONS: OptionNames<TlsOptions> = { ca: true, serverName: true };

const VALUE_OPTIONS: OptionNames<ValueOptions<never>> = { ttlMs: true, tags: true, version: true, codec: true };
export const CALL_OPTIONS: OptionNames<CallOptions> = { signal: true };
export const VALUE_CALL_OPTIONS = { ...VALUE_OPTIONS, ...CALL_OPTIONS };
export const WRAP_OPTIONS: OptionNames<WrapOptions<never, never>> = { ...VALUE_OPTIONS, key: true };

/** `refreshThreshold` passes, because no value outlives its TTL without it. */
export const CACHE_MANAGER_OPTIONS: OptionNames<CacheManagerOptions & Refreshing> = {
  ttl: true,
  namespace: true,
  apiVersion: true,
  refreshThreshold: true,
};
export const CACHE_MANAGER_WRAP_OPTIONS: OptionNames<CacheManagerWrapOptions<never> & Refreshing> = {
  ttl: true,
  raw: true,
  refreshThreshold: true,
};

export interface Refreshing {
  refreshThreshold?: unknown;
}

/** A misspelled TTL, tag or key prefix would otherwise leave stale values, or those of another application. */
export function checkOptionNames(subject: string, options: object, names: object): void {
  if (typeof options !== "object" || options === null || Array.isArray(options)) {
    throw new TypeError(`the options of ${subject} must be an object with any of ${listOf(names)}`);
  }
  for (const name in options) {
    if (!Object.hasOwn(names, name) && options[name as keyof object] !== undefined) {
      throw new TypeError(`${subject} has no option ${name}; its options are ${listOf(names)}`);
    }
  }
}

function listOf(names: object): string {
  return Object.keys(names).join(", ");
}
