// Finds options that would be ignored, such as those of other libraries.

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
  repeatFailedRemovals: true,
  loadTimeoutMs: true,
  writeTimeoutMs: true,
  nodeTimeoutMs: true,
  renewMs: true,
  onWarning: true,
};
export const TLS_OPTIONS: OptionNames<TlsOptions> = { ca: true, serverName: true };

const VALUE_OPTIONS: OptionNames<ValueOptions<never>> = { ttlMs: true, tags: true, version: true, codec: true };
export const CALL_OPTIONS: OptionNames<CallOptions> = { signal: true };
export const VALUE_CALL_OPTIONS = { ...VALUE_OPTIONS, ...CALL_OPTIONS };
export const WRAP_OPTIONS: OptionNames<WrapOptions<never, never>> = { ...VALUE_OPTIONS, key: true };
export const CACHE_MANAGER_OPTIONS: OptionNames<CacheManagerOptions> = { ttl: true, namespace: true, apiVersion: true };
export const CACHE_MANAGER_WRAP_OPTIONS: OptionNames<CacheManagerWrapOptions<never>> = { ttl: true, raw: true };

/** Warns of each option that is not among the names. Returns no options instead of something that is not an object. */
export function knownOptions<O extends object>(options: O, names: object, warn: (message: string) => void): Partial<O> {
  if (typeof options !== "object" || options === null || Array.isArray(options)) {
    warn(`options that are not an object are ignored; ${advice(names)}`);
    return {};
  }
  for (const name in options) {
    if (!Object.hasOwn(names, name) && options[name] !== undefined) {
      warn(`the option ${name} is ignored; ${advice(names)}`);
    }
  }
  return options;
}

function advice(names: object): string {
  return `the options are { ${Object.keys(names).join(", ")} }`;
}
